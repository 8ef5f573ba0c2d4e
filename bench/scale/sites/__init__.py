"""Sites with real links between them, on one machine. The benchmark `sites` and the tests in tests/sites share all of it."""
