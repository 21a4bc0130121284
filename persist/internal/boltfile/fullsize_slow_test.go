//go:build slow && !race

package boltfile

import "testing"

func TestDamageIsAnErrorAtFullSize(t *testing.T) { damageAll(t, 1) }
