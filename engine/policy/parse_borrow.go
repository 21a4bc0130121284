package policy

import (
	"errors"
	"fmt"

	"github.com/stint-dev/stint/engine/limit"
)

// LoansLevel is the format level (see engine.FormatLevel) that introduced loans and Policy.Horizon.
const LoansLevel = 7

// NoLoans is the Horizon of a policy that lends nothing.
const NoLoans = -1

// Bounds of a positive Horizon, in ns. Three times maxHorizon fits within the maximum duration of a loan.
const (
	minHorizon = 10 * limit.MinPeriod
	maxHorizon = 600_000 * limit.MinPeriod
)

func isValidHorizon(ns int64) bool {
	return ns >= minHorizon && ns <= maxHorizon && ns%limit.MinPeriod == 0
}

func parseBorrow(p *Policy, args [][]byte) *Error {
	if p.Kind != limit.KindBucket {
		return &Error{Text: "only a token bucket lends tokens: leave out BORROW for " + p.Algorithm()}
	}
	if matchesKeyword(args[0], "no") {
		p.Horizon = NoLoans
		return nil
	}
	ns, ok := limit.ParsePeriod(args[0])
	if !ok || !isValidHorizon(ns) {
		return invalidArgError(0, "horizon", args[0], "no, or a period from 10ms to 10m")
	}
	p.Horizon = ns
	return nil
}

func formatBorrowArgs(p *Policy) []string {
	switch p.Horizon {
	case 0:
		return nil
	case NoLoans:
		return []string{"no"}
	}
	return []string{limit.PeriodString(p.Horizon)}
}

func (p *Policy) checkHorizon() error {
	switch {
	case p.Horizon == 0:
	case p.Kind != limit.KindBucket:
		return errors.New("a loan horizon (BORROW) is only valid for token-bucket")
	case p.Horizon != NoLoans && !isValidHorizon(p.Horizon):
		return fmt.Errorf("the loan horizon (BORROW) must be whole milliseconds from 10 ms to 10 min, not %d ns", p.Horizon)
	}
	return nil
}
