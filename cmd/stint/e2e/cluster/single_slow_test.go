//go:build unix && slow

package cluster

import "testing"

func TestOneNodeDecidesInOneOrderAtFullSize(t *testing.T) { decidesInOneOrder(t, 20) }
