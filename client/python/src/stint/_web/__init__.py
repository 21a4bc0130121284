"""Code shared by the middleware of all frameworks."""
