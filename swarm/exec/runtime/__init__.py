"""The code that runs inside an executor process."""
