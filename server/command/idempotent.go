package command

import (
	"time"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/server/internal/checkargs"
)

// IdempotentFor returns for how long after a command was applied it can be sent again without counting twice. That is
// 0 unless it is SETTLE, or a check whose every limit has an ID. args suit the command's arity.
func IdempotentFor(cmd *Command, args [][]byte) time.Duration {
	var options [][]byte
	switch cmd.full {
	case "settle":
		return engine.DefaultReceiptTTL // later, its reply would be 0
	case "limit":
		options = args[3:]
	case "throttle", "leak", "window", "acquire":
		options = args[4:]
	case "check":
		a, _ := checkargs.Split(args)
		options = args[1+len(a.Limits):]
	case "limitall":
		all := true
		EachLimit(cmd, args, func(l LimitWords) {
			options = l.Words[3:len(l.Words):len(l.Words)]
			all = all && len(options) > 0
		})
		if !all {
			return 0
		}
		_, tail := limitsOf(args)
		options = append(options, tail...)
	}
	if _, t, ok := new(Ctx).withTerms(options, optTerms); ok {
		return time.Duration(t.ttl)
	}
	return 0
}
