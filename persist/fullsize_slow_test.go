//go:build slow && !race

package persist

import "testing"

func TestADamagedFileIsRefusedOrRightAtFullSize(t *testing.T) { damageFile(t, 1, 7) }
