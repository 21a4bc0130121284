//go:build integration

package tools

import (
	"flag"
	"testing"
)

var remedySeeds = flag.Uint64("remedy-seeds", 150, "how many states TestEveryRemedyLetsTheKeyPass tries")

func TestEveryRemedyLetsTheKeyPass(t *testing.T) { checkRemedies(t, *remedySeeds) }
