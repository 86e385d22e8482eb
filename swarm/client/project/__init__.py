"""What the user's project says of itself: its options, and which modules are its own."""
