//go:build slow && !race

package table

import (
	"testing"

	"pgregory.net/rapid"
)

func TestAgainstModelAtFullSize(t *testing.T) { againstModel(t, rapid.Check, true) }
