package command

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/check"
)

// IdempotentFor returns for how long after a command was applied it can be sent again without counting twice. That is
// 0 unless it is SETTLE, GRANT, or a check whose every limit has an ID. args suit the command's arity.
func IdempotentFor(cmd *Command, args [][]byte) time.Duration {
	switch cmd.full {
	case "settle":
		return engine.DefaultReceiptTTL // later, its reply would be 0
	case "grant":
		return engine.MaxReceiptTTL // its ID lives far longer than anybody resends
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
