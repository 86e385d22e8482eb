"""`swarm sim predict`: how long a recorded job or program would take on other machines."""
