"""A real server of each kind of DCS, and a backend without a member."""
