"""Running, sweeping, comparing and saving scenarios."""
