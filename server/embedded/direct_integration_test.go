//go:build integration

package embedded

import "testing"

func TestManyDirectCallsAgreeWithAConnection(t *testing.T) { compareDirectCalls(t, 6000) }
