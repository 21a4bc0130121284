package command

import (
	"strconv"

	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/input"
)

// This file reads the arguments of commands on limits, and replies what is wrong with them.

// refuse replies that an argument is wrong. Only the first wrong argument gets a reply.
func (c *Ctx) refuse(what string, arg []byte, want string) {
	if !c.wrong {
		c.wrong = true
		c.W.Error(ErrInvalid(what, arg, want))
	}
}

// refused reports whether an argument was refused since the last call. Then the command already has its
// reply.
func (c *Ctx) refused() bool {
	wrong := c.wrong
	c.wrong = false
	return wrong
}

// number reads a whole number. Ask refused before using it.
func (c *Ctx) number(what string, arg []byte, least, most int64) int64 {
	n, ok := limit.ParseUnits(arg)
	if !ok || n < least || n > most {
		c.refuse(what, arg, wantNumber(least, most))
	}
	return n
}

func wantNumber(least, most int64) string {
	return "a whole number from " + strconv.FormatInt(least, 10) + " to " + strconv.FormatInt(most, 10)
}

// period reads a time, ns. Ask refused before using it.
func (c *Ctx) period(what string, arg []byte) int64 {
	ns, ok := limit.ParsePeriod(arg)
	if !ok {
		c.refuse(what, arg, policy.WantPeriod(arg))
	}
	return ns
}

// option is a word after the positional arguments.
type option uint16

const (
	optPeek option = 1 << iota
	optForce
	optAtMost
	optFixed
	optSliding
	optLog
	optShadow

	// A value follows these, which withTerms reads.
	optID
	optTTL
	optMaxWait

	optLease // no word: the ID is that of a lease
)

// optionWords are the options in the order in which errors list them.
var optionWords = []struct {
	opt  option
	word string
}{
	{optFixed, "FIXED"}, {optSliding, "SLIDING"}, {optLog, "LOG"},
	{optPeek, "PEEK"}, {optForce, "FORCE"}, {optAtMost, "ATMOST"}, {optShadow, "SHADOW"}, {optID, "ID"}, {optTTL, "TTL"}, {optMaxWait, "MAXWAIT"},
}

// Groups of options that exclude each other.
const (
	optModes   = optPeek | optForce | optAtMost
	optWindows = optFixed | optSliding | optLog
)

// optReceipt are the options of a request that leaves a receipt, and optTerms all that have a value.
const (
	optReceipt = optID | optTTL
	optTerms   = optReceipt | optMaxWait
)

// parseOption returns the option that arg names, or 0.
func parseOption(arg []byte) option {
	if len(arg) == 0 || !isLetter(arg[0]) {
		return 0
	}
	for i := range optionWords {
		if EqualFold(arg, optionWords[i].word) {
			return optionWords[i].opt
		}
	}
	return 0
}

// word is the name of a single option.
func (o option) word() string {
	for _, w := range optionWords {
		if w.opt == o {
			return w.word
		}
	}
	return ""
}

// list names the options as "PEEK, FORCE or ATMOST".
func (o option) list() string {
	var words []string
	for _, w := range optionWords {
		if o&w.opt != 0 {
			words = append(words, w.word)
		}
	}
	s := words[0]
	for i, w := range words[1:] {
		if i == len(words)-2 {
			s += " or " + w
		} else {
			s += ", " + w
		}
	}
	return s
}

// options is withTerms and tail.
func (c *Ctx) options(args [][]byte, known option) (cost int64, opts option, t terms, ok bool) {
	if args, t, ok = c.withTerms(args, known); ok {
		cost, opts, ok = c.tail(args, known)
	}
	return cost, opts, t, ok
}

// tail reads [cost] and the options after it. If there is an error, it replies it and returns false.
func (c *Ctx) tail(args [][]byte, known option) (cost int64, opts option, ok bool) {
	cost = 1
	for i, arg := range args {
		opt := parseOption(arg)
		if opt == 0 && i == 0 {
			if cost, ok = limit.ParseUnits(arg); ok {
				continue
			}
			// A word is more likely a mistyped option than a cost.
			if len(arg) == 0 || !isLetter(arg[0]) {
				c.W.Error(ErrInvalid("cost", arg, wantNumber(0, limit.MaxUnits)))
				return 0, 0, false
			}
		}
		if opt&known == 0 {
			c.W.Error(ErrOption(arg, known.list()))
			return 0, 0, false
		}
		if opts&opt != 0 {
			c.W.Error(ErrOptionTwice(opt.word()))
			return 0, 0, false
		}
		for _, group := range [...]option{optModes, optWindows} {
			if opt&group != 0 && opts&group != 0 {
				c.W.Error(ErrOptionsExclude((opts & group).word(), opt.word()))
				return 0, 0, false
			}
		}
		opts |= opt
	}
	return cost, opts, true
}

func isLetter(b byte) bool { return 'a' <= b|0x20 && b|0x20 <= 'z' }

// mode returns the engine's mode for the option.
func (o option) mode() limit.Mode {
	switch o & optModes {
	case optPeek:
		return limit.Peek
	case optForce:
		return limit.Force
	case optAtMost:
		return limit.AtMost
	}
	return limit.Consume
}

// kind returns the window that the options ask for.
func (o option) kind() limit.Kind {
	switch o & optWindows {
	case optFixed:
		return limit.KindFixed
	case optLog:
		return limit.KindLog
	}
	return limit.KindSliding
}

// validID checks the id of a lease or a request. It replies errors itself.
func (c *Ctx) validID(id []byte, lease bool) bool {
	if len(id) < 1 || len(id) > limit.MaxLeaseID {
		what := "request id"
		if lease {
			what = "lease id"
		}
		c.W.Error(ErrInvalid(what, id, "1 to 128 bytes"))
		return false
	}
	return true
}

// missingID is the error for ID as the last word.
func missingID(lease bool) string {
	if lease {
		return ErrIDMissing
	}
	return "ERR ID must be followed by the id of the request"
}

// warnLimit logs a warning if a limit that was just stored allows less than its words suggest, like the rate 1.000/h.
func (c *Ctx) warnLimit(p *policy.Policy, words [][]byte) {
	warn := func(text string) {
		if text != "" && c.Log != nil {
			c.Log.Warn("a limit may be lower than was meant", "policy", p.Name, "warning", text)
		}
	}
	warn(p.Warning())
	for _, word := range words {
		warn(input.RateWarning(string(word)))
	}
}
