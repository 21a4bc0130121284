apiVersion: v2
name: stint
description: A rate limit server that speaks the Redis protocol
version: 0.11.0
