package session

import "sync/atomic"

// Bounds of the keys, commands and replies that transactions hold before they run, in bytes.
const (
	maxTxBytes      = 64 << 20  // one transaction
	maxTotalTxBytes = 128 << 20 // all of this process
	// exemptTxBytes of each transaction does not count towards maxTotalTxBytes, so that large ones cannot stop those of
	// limiters.
	exemptTxBytes = 16 << 10
)

const (
	errTxTooLarge    = "ERR the transaction has more than 64 MiB of keys and commands"
	errTotalTxMemory = "OOM all open transactions together hold 128 MiB: try again, or queue less"
)

var totalTxBytes atomic.Int64

// reserveMemory counts memory before it is allocated. If that is too much, it counts nothing and returns the error.
func (t *transaction) reserveMemory(bytes int) (errLine string) {
	if t.bytes+bytes > maxTxBytes {
		return errTxTooLarge
	}
	if shared := int64(min(bytes, t.bytes+bytes-exemptTxBytes)); shared > 0 && totalTxBytes.Add(shared) > maxTotalTxBytes {
		totalTxBytes.Add(-shared)
		return errTotalTxMemory
	}
	t.bytes += bytes
	return ""
}

// releaseMemory undoes all calls of hold.
func (t *transaction) releaseMemory() {
	if t.bytes > exemptTxBytes {
		totalTxBytes.Add(int64(exemptTxBytes - t.bytes))
	}
	t.bytes = 0
}

// argsSize returns the bytes of words, with an overhead for each.
func argsSize(args [][]byte, overhead int) (bytes int) {
	for _, w := range args {
		bytes += len(w) + overhead
	}
	return bytes
}
