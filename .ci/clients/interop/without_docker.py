"""A plugin of pytest for the tests of limits, which start their servers with Docker. Here they run already."""

import unittest.mock

import pytest


@pytest.fixture(scope="session")
def docker_services():
    return unittest.mock.Mock()
