//go:build integration && !race

package operate

import "testing"

func TestItPassesWhenItIsSaidToWithMoreSteps(t *testing.T) { passesWhenItIsSaidTo(t, 30) }
