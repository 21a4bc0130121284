package session

import "sync/atomic"

// Memory limits for the keys, commands and replies that transactions buffer before they run, in bytes.
const (
	maxTxBytes      = 64 << 20  // per transaction
	maxTotalTxBytes = 128 << 20 // for all transactions in this process
	// The first exemptTxBytes of each transaction do not count towards maxTotalTxBytes, so that large transactions
	// cannot starve the small ones that rate limiters send.
	exemptTxBytes = 16 << 10
)

const (
	errTxTooLarge    = "ERR the transaction has more than 64 MiB of keys and commands"
	errTotalTxMemory = "OOM open transactions have reached their total limit of 128 MiB: try again, or queue fewer commands"
)

var totalTxBytes atomic.Int64

// reserveMemory accounts for bytes before they are allocated. If a limit would be exceeded, it reserves nothing and
// returns the error line.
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

// releaseMemory releases everything that reserveMemory has reserved.
func (t *transaction) releaseMemory() {
	if t.bytes > exemptTxBytes {
		totalTxBytes.Add(int64(exemptTxBytes - t.bytes))
	}
	t.bytes = 0
}

// argsSize returns the total size of args in bytes, adding overhead for each argument.
func argsSize(args [][]byte, overhead int) (bytes int) {
	for _, w := range args {
		bytes += len(w) + overhead
	}
	return bytes
}
