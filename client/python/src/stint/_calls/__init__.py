"""Checks, changes to a key's plan (grants, overrides and blocks), and settlements."""
