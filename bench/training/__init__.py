"""The requests and commands by which `bench/train.py` trains the shipped program."""
