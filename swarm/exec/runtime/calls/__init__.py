"""What makes a call in an executor behave as in an ordinary Python process."""
