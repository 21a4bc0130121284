//go:build integration && !race

package limit

import (
	"testing"

	"pgregory.net/rapid"
)

func TestDecisionsEqualRationalsAtFullSize(t *testing.T) { compareWithRationals(t, rapid.Check) }

func TestLeasesViewAtFullSize(t *testing.T) { compareViewsWithCopies(t, 60) }

func TestPrintedQuotientsAtFullSize(t *testing.T) { checkPrintedQuotients(t, 100_000) }

func TestRandomDecimalsAtFullSize(t *testing.T) { checkRandomDecimals(t, 20_000) }
