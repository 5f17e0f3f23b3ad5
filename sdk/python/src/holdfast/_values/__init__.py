"""Encoding, decoding and validation of the application's values."""
