"""Crowds of slow clients, and costly requests beside others: Holdfast and MinIO with the same limit on memory."""
