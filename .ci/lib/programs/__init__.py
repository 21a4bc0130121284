"""The parts of .ci/programs."""
