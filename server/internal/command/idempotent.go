package command

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/check"
)

// IdempotentFor returns how long an applied command can be retried without counting twice. The result is 0 except
// for SETTLE without REPORT, GRANT, and checks in which every limit has an ID. args must match the command's arity.
func IdempotentFor(cmd *Command, args [][]byte) time.Duration {
	switch cmd.full {
	case "settle":
		if IsReport(cmd, args) {
			return 0 // a retry could replace a later report, and the client's next report makes up for a lost one
		}
		return engine.DefaultReceiptTTL // a later retry would find no receipt, and get the reply 0
	case "grant":
		return engine.MaxReceiptTTL // a grant's ID is remembered far longer than any client retries
	case "limit", "limitall", "check":
		c := check.Parse(cmd.check, args)
		defer c.Free()
		return time.Duration(c.IdempotentFor())
	case "throttle", "leak", "window", "acquire":
		var o check.Options
		if o.Parse(args[4:], check.OptAll) == nil {
			return time.Duration(o.TTL.Nanos)
		}
	}
	return 0
}
