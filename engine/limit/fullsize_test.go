//go:build integration && !race

package limit

import (
	"testing"

	"pgregory.net/rapid"
)

func TestDecisionsEqualRationalsAtFullSize(t *testing.T) { compareWithRationals(t, rapid.Check) }

func TestLeasesViewAtFullSize(t *testing.T) { compareViewsWithCopies(t, 60) }
