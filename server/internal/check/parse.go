package check

import (
	"bytes"
	"slices"
	"strconv"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/input"
)

// wholeCheck is SyntaxError.Limit for an option of all limits.
const wholeCheck = -1

// Parse replaces c with the check in args, which are all words of the command and suit its arity. It sets Err if they
// are invalid. With NoCommand the check has no limits. It allocates only for errors, and to grow Limits.
func (c *Check) Parse(cmd Command, args [][]byte) {
	c.Reset()
	switch cmd {
	case CmdLimit:
		c.parseLimit(args[1:])
	case CmdLimitAll:
		c.parseLimitAll(args[1:])
	case CmdCheck:
		c.parseCheck(args[1:])
	case CmdEnforce:
		c.parseEnforce(args[1:])
	}
}

// reject records err, if it is the first.
func (c *Check) reject(limitIndex int, err *SyntaxError) {
	if err != nil && c.Err == nil {
		err.Limit = limitIndex
		c.Err = err
	}
}

// rejectForm records that the words after the last limit cannot be read.
func (c *Check) rejectForm(err *SyntaxError) {
	c.Malformed = true
	c.reject(len(c.Limits), err)
}

// addLimit appends a limit. The memory beyond Limits is always zero.
func (c *Check) addLimit(policyWord, key []byte) *Limit {
	n := len(c.Limits)
	c.Limits = slices.Grow(c.Limits, 1)[:n+1]
	l := &c.Limits[n]
	l.Policy, l.Key = policyWord, key
	return l
}

// addLimitWithCost appends the limit in the first three words.
func (c *Check) addLimitWithCost(words [][]byte) *Limit {
	l := c.addLimit(words[0], words[1])
	cost, ok := input.Units(words[2])
	l.Cost, l.costWord = cost, notNil(words[2])
	if !ok {
		c.reject(len(c.Limits)-1, errInvalid("cost", words[2], wantCost+" after each policy and key"))
	}
	return l
}

// parseLimit reads: policy key [cost] [option ...]
func (c *Check) parseLimit(words [][]byte) {
	l := c.addLimit(words[0], words[1])
	if len(words) == 2 {
		l.Cost = 1
		return
	}
	if cost, ok := input.Units(words[2]); ok && len(words) == 3 { // the usual form needs no search for options
		l.Cost = cost
		return
	}
	var o Options
	c.reject(0, o.Parse(words[2:], OptModes|OptShadow|OptTerms|OptAddress))
	l.Cost, l.ID, l.Address, c.UnlessBlocked = o.Cost, o.ID, o.Address, o.UnlessBlocked
	c.TTL, c.MaxWait, c.Mode, c.Shadow = o.TTL, o.MaxWait, o.Mode(), o.Given&OptShadow != 0
}

// parseLimitAll reads: policy key cost [ID id] ... [MAXWAIT period] [TTL period] [UNLESSBLOCKED address]
func (c *Check) parseLimitAll(words [][]byte) {
	hasID := false
	for len(words) >= 3 && (len(c.Limits) == 0 || !isTail(words)) {
		idWords := 0
		if len(words) > 3 && isWord(words[3], "ID") {
			idWords = min(len(words)-3, 2)
		}
		hasID = hasID || idWords == 2
		if len(c.Limits) == MaxLimits {
			c.rejectTooMany("LIMITALL")
		} else {
			c.addLimitWithID(words[:3+idWords])
		}
		words = words[3+idWords:]
	}
	c.TTL.Nanos = engine.DefaultReceiptTTL
	switch {
	case len(words) == 0:
	case isTail(words):
		if err := c.parseTail(words, hasID); err != nil {
			c.Err = nil // it is reported before the mistakes of limits
			c.reject(wholeCheck, err)
		}
	case len(c.Limits) == MaxLimits:
		c.rejectTooMany("LIMITALL")
	default:
		c.rejectForm(&SyntaxError{Usage: true})
	}
}

func (c *Check) rejectTooMany(command string) {
	if !c.Malformed {
		c.rejectForm(syntaxError("ERR too many limits: " + command + " takes at most " + strconv.Itoa(MaxLimits)))
	}
}

// addLimitWithID appends: policy key cost [ID [id]]
func (c *Check) addLimitWithID(words [][]byte) {
	l := c.addLimitWithCost(words)
	switch len(words) {
	case 4:
		c.reject(len(c.Limits)-1, errMissingID())
	case 5:
		l.ID = notNil(words[4])
		c.reject(len(c.Limits)-1, ValidateID(l.ID))
	}
}

// isTail reports whether the remaining words of LIMITALL are its options. Policies may have their names too, but a
// limit has its cost where an option has the next option.
func isTail(words [][]byte) bool {
	n := len(words)
	allThree := n == 6 && slices.ContainsFunc(words, IsUnlessBlocked)
	if n != 2 && n != 4 && !allThree {
		return false
	}
	return isTailOption(words[0]) && isTailOption(words[min(2, n-2)]) && isTailOption(words[n-2])
}

func isTailOption(word []byte) bool {
	return isWord(word, "TTL") || isWord(word, "MAXWAIT") || IsUnlessBlocked(word)
}

// parseTail reads the options at the end of LIMITALL.
func (c *Check) parseTail(words [][]byte, hasID bool) (err *SyntaxError) {
	for ; len(words) > 0 && err == nil; words = words[2:] {
		isTTL, isAddress := isWord(words[0], "TTL"), IsUnlessBlocked(words[0])
		switch {
		case isAddress && c.UnlessBlocked != nil:
			err = errTwice(OptUnlessBlocked)
		case isAddress:
			c.UnlessBlocked, err = notNil(words[1]), validateAddress(words[1])
		case isTTL && c.TTL.Word != nil:
			err = errTwice(OptTTL)
		case isTTL && !hasID:
			err = syntaxError(errTTLWithoutID)
		case isTTL:
			err = c.TTL.parseTTL(words[1])
		case c.MaxWait.Word != nil:
			err = errTwice(OptMaxWait)
		default:
			err = c.MaxWait.parseMaxWait(words[1])
		}
	}
	return err
}

// parseCheck reads: policy key cost ... [ID id [TTL period]] [MAXWAIT period] [UNLESSBLOCKED address] [WITH MODES]
func (c *Check) parseCheck(words [][]byte) {
	limits, ok := c.cutCheckOptions(words)
	c.TTL.Nanos = engine.DefaultReceiptTTL
	if c.MaxWait.Word != nil {
		c.reject(wholeCheck, c.MaxWait.parseMaxWait(c.MaxWait.Word))
	}
	if c.TTL.Word != nil && c.ID == nil {
		c.reject(wholeCheck, syntaxError(errTTLWithoutID))
	} else if c.TTL.Word != nil {
		c.reject(wholeCheck, c.TTL.parseTTL(c.TTL.Word))
	}
	if c.UnlessBlocked != nil {
		c.reject(wholeCheck, validateAddress(c.UnlessBlocked))
	}
	for ; len(limits) > 0 && len(c.Limits) < MaxLimits; limits = limits[3:] {
		c.addLimitWithCost(limits)
		if c.ID != nil {
			c.reject(0, ValidateID(c.ID))
		}
	}
	if !ok {
		c.Err = nil // the form is reported before any value
		c.rejectForm(&SyntaxError{Usage: true})
	} else if len(limits) > 0 {
		c.Err = nil
		c.rejectTooMany("CHECK")
	}
}

// SplitCheck is Parse for a CHECK that HasCheckForm, without reading its values. That suffices to encode its LIMITALL,
// which the store parses, and to describe the rows of the reply.
func (c *Check) SplitCheck(args [][]byte) {
	c.Reset()
	limits, _ := c.cutCheckOptions(args[1:])
	for ; len(limits) > 0; limits = limits[3:] {
		c.addLimit(limits[0], limits[1]).costWord = notNil(limits[2])
	}
}

// HasCheckForm reports whether Parse would find a CHECK not Malformed. It is several times cheaper.
func HasCheckForm(args [][]byte) bool {
	var c Check
	limits, ok := c.cutCheckOptions(args[1:])
	return ok && len(limits) <= 3*MaxLimits
}

// cutCheckOptions stores the words of the options of CHECK, and returns those of its limits. ok is false if there is no
// limit, or if other words follow.
func (c *Check) cutCheckOptions(words [][]byte) (limits [][]byte, ok bool) {
	rest := words
	for len(rest) >= 3 && (isPlainLimit(rest) || !beginsCheckOptions(rest)) {
		rest = rest[3:]
	}
	limits = words[:len(words)-len(rest)]
	for ; len(rest) >= 2; rest = rest[2:] {
		switch name, value := rest[0], notNil(rest[1]); {
		case c.ID == nil && isWord(name, "ID"):
			c.ID = value
		case c.TTL.Word == nil && isWord(name, "TTL"):
			c.TTL.Word = value
		case c.MaxWait.Word == nil && isWord(name, "MAXWAIT"):
			c.MaxWait.Word = value
		case c.UnlessBlocked == nil && IsUnlessBlocked(name):
			c.UnlessBlocked = value
		case !c.WithModes && isWord(name, "WITH") && isWord(value, "MODES"):
			c.WithModes = true
		default:
			return limits, false
		}
	}
	return limits, len(rest) == 0 && len(limits) > 0
}

// isPlainLimit is inlined, and spares most checks the call of beginsCheckOptions.
func isPlainLimit(words [][]byte) bool {
	return len(words[0]) != len("ID") && len(words[2]) > 0 && !isLetter(words[2][0])
}

// beginsCheckOptions tells the options of CHECK from a limit. No policy can be named ID. One named like another
// option has its cost where an option has the next option.
func beginsCheckOptions(words [][]byte) bool {
	if isWord(words[0], "ID") {
		return true
	}
	return isCheckOption(words[0]) && (isWord(words[2], "ID") || isCheckOption(words[2]))
}

func isCheckOption(word []byte) bool { return isTailOption(word) || isWord(word, "WITH") }

// notNil keeps an empty word apart from an option that is not given.
func notNil(word []byte) []byte {
	if word == nil {
		return []byte{}
	}
	return word
}

// EnforceWords is the number of words of each limit of ENFORCE. The last four may be empty.
const EnforceWords = 8

// parseEnforce reads: default-fail, for each limit: handling policy key cost fail counter address id, and [UNLESSBLOCKED address]
func (c *Check) parseEnforce(words [][]byte) {
	var ok bool
	c.DefaultFail, c.Revision, ok = ParseDefaultFail(words[0])
	words = words[1:]
	if n := len(words); n%EnforceWords == 2 && IsUnlessBlocked(words[n-2]) {
		c.UnlessBlocked, words = notNil(words[n-1]), words[:n-2]
		c.reject(wholeCheck, validateAddress(c.UnlessBlocked))
	}
	if len(words)%EnforceWords != 0 || len(words) > MaxEnforced*EnforceWords {
		c.Malformed = true
		c.reject(wholeCheck, syntaxError(ErrSyntax))
		return
	}
	for ; len(words) > 0; words = words[EnforceWords:] {
		l := c.addLimit(words[1], words[2])
		handling := slices.IndexFunc(handlingWords[:], func(word string) bool { return word == string(words[0]) })
		cost, validCost := limit.ParseUnits(words[3])
		l.Handling, l.Cost, l.Counter, l.Address = Handling(max(handling, 0)), cost, words[5], words[6]
		if len(words[4]) > 0 {
			l.Fail, _ = policy.ParseFailMode(words[4])
		}
		if len(words[7]) > 0 {
			l.ID = words[7]
		}
		ok = ok && handling >= 0 && validCost && len(l.ID) <= limit.MaxLeaseID
	}
	if !ok {
		c.reject(wholeCheck, syntaxError(ErrSyntax))
	}
}

// ParseDefaultFail reads the first argument of ENFORCE. A sidecar adds the number of its revision, as in open@17. That
// is in the request and not in the connection, because a load balancer may send each connection to another node, and any
// of them may lag.
func ParseDefaultFail(word []byte) (mode policy.FailMode, revision uint64, ok bool) {
	if at := bytes.IndexByte(word, '@'); at >= 0 {
		var err error
		if revision, err = strconv.ParseUint(string(word[at+1:]), 10, 63); err != nil {
			return mode, 0, false
		}
		word = word[:at]
	}
	mode, ok = policy.ParseFailMode(word)
	return mode, revision, ok
}
