"""One real program, with test doubles for the processes or servers around it."""
