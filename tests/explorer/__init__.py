"""Draws short sequences of faults on real processes, and then plays the operator. tests/README.md says how to run it."""
