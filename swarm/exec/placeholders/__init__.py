"""The placeholders in the command of a map, or of a step that fans out."""
