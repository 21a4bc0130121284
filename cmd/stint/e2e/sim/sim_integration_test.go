//go:build integration && unix

package sim

import "testing"

func TestSystemCoversEveryFeature(t *testing.T) { systemRuns.runSeeds(t, 1, systemRuns.coveringSeeds) }

func TestInvoicesCoverEveryScenario(t *testing.T) {
	invoiceRuns.runSeeds(t, 1, invoiceRuns.coveringSeeds)
}
