"""Commands that submit jobs: submit and map."""
