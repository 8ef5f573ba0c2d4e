"""The manual's recipes in random order, judged by a model of what they may destroy. `__main__.py` starts a run."""
