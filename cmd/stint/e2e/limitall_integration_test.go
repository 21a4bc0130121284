//go:build integration && unix

package e2e

import (
	"testing"

	"github.com/stint-dev/stint/cmd/stint/e2e/internal/contract"
)

// TestACrowdGetsAllOfItsLimitsOrNone fails when a limit is exceeded, or when a refusal
// consumes.
func TestACrowdGetsAllOfItsLimitsOrNone(t *testing.T) {
	everyPlace(t, func(t *testing.T, s *Server, p *contract.Place) {
		contract.Crowd(t, p, func() contract.Do { return s.Dial().Do }, 24)
	})
}
