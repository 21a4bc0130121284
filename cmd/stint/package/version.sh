#!/bin/sh
# Prints the version of this source tree, by the rule of introspect.BuildVersion: 0.11.0 at the tag v0.11.0 and outside a
# clone, else 0.11.0+1a2b3c4, and 0.11.0+1a2b3c4.dirty if files were changed.
set -eu
cd "$(dirname "$0")/../../.."
release=$(sed -n 's/^const release = "\(.*\)"$/\1/p' server/embedded/version.go)
if ! [ -e .git ] || ! commit=$(git rev-parse HEAD 2>/dev/null); then
  echo "$release"
elif [ -n "$(git --no-optional-locks status --porcelain)" ]; then
  printf '%s+%.7s.dirty\n' "$release" "$commit"
elif [ -n "$(git tag --points-at HEAD "v$release")" ]; then
  echo "$release"
else
  printf '%s+%.7s\n' "$release" "$commit"
fi
