//go:build integration && unix

package sim

import "testing"

func TestSystemCoversEveryFeature(t *testing.T) {
	systemRuns.runSeeds(t, numberRange{1, systemRuns.coveringSeeds})
}

func TestInvoicesCoverEveryScenario(t *testing.T) {
	invoiceRuns.runSeeds(t, numberRange{1, invoiceRuns.coveringSeeds})
}

func TestElectionsCoverEveryMoment(t *testing.T) {
	electionRuns.runSeeds(t, numberRange{1, electionRuns.coveringSeeds})
}
