"""The member table and what changes it: rumours, suspicions and local health."""
