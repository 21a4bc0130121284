package cluster

import (
	"fmt"
	"slices"
	"testing"
)

// A round may end after any chunk, and other clients then run before the next one.
func TestChunksKeepNeighboursOnOneKeyTogether(t *testing.T) {
	for start := range 2 * requestsPerStep {
		for length := 2; length <= 2*requestsPerStep; length++ {
			var lines []string
			for i := range 5 * requestsPerStep {
				lines = append(lines, fmt.Sprint("peek other", i))
			}
			copy(lines[start:], slices.Repeat([]string{"peek k"}, length))
			requests := batchOf(lines...).Requests
			for end := 0; end < len(requests); {
				n := len(nextRequestChunk(requests[end:]))
				end += n
				divides := end > start && end < start+min(length, requestsPerStep)
				if n == 0 || n > requestsPerStep || divides {
					t.Fatalf("run of %d from %d: a chunk of %d ends at %d", length, start, n, end)
				}
			}
		}
	}
}
