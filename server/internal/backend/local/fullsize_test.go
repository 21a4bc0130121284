//go:build integration && !race

package local_test

import "testing"

func TestVectorsAtFullSize(t *testing.T) { runVectors(t, 1) }
