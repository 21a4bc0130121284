"""The parts of .ci/lasting-faults."""
