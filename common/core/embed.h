/* Puts a file of the source into the program's read-only data, from NAME to NAME_end. */
#pragma once

/* The assembler reads the file. The Makefile has the dependency. */
#define EMBED(name, file)                                                                          \
	__asm__(".pushsection .rodata\n.globl " #name ", " #name "_end\n.hidden " #name ", " #name \
		"_end\n" #name ":\n.incbin \"" file "\"\n" #name "_end:\n.popsection");            \
	extern const char name[], name##_end[]
