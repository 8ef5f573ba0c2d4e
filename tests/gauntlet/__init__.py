"""All features under all faults, on real processes. `__main__.py` says how a run goes."""
