"""Reading the files of users: text in its usual encodings, JSON, TOML and machine code."""
