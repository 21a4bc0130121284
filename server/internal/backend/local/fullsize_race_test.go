//go:build integration

package local_test

import "testing"

func TestAnAtomicBatchIsOneForEveryoneAtFullSize(t *testing.T) { interleaveAtomicBatches(t, 20) }
