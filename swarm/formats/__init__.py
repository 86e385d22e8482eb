"""Reading the files that users write: text in its usual encodings, JSON and TOML."""
