"""The tables of bench/clients."""
