//go:build unix

package e2e

import (
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

func TestLimitAll(t *testing.T) {
	everyPlace(t, func(t *testing.T, _ *Server, p *contract.Place) { runAll(t, p, contract.LimitAll) })
}
