"""What work sees of the user's computer: a manifest of the project, whose content travels when it is used."""
