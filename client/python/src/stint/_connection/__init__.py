"""Sends commands to a node and returns their replies, handling failovers and overload."""
