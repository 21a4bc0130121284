package check

import (
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/internal/input"
)

// Option is a set of the words that may follow the positional arguments of LIMIT, THROTTLE and their kin.
type Option uint16

// The options, in the order in which errors list them.
const (
	OptFixed Option = 1 << iota
	OptSliding
	OptLog
	OptPeek
	OptForce
	OptAtMost
	OptShadow

	// A value follows these.
	OptID
	OptTTL
	OptMaxWait
	OptFrom
	OptUnlessBlocked
)

// Sets of options.
const (
	OptModes   = OptPeek | OptForce | OptAtMost // at most one of them
	OptWindows = OptFixed | OptSliding | OptLog // at most one of them
	OptReceipt = OptID | OptTTL
	OptTerms   = OptReceipt | OptMaxWait
	OptAddress = OptFrom | OptUnlessBlocked
	OptAll     = OptUnlessBlocked<<1 - 1
)

// optionWords has the word of each bit.
var optionWords = [...]string{"FIXED", "SLIDING", "LOG", "PEEK", "FORCE", "ATMOST", "SHADOW", "ID", "TTL", "MAXWAIT", "FROM", "UNLESSBLOCKED"}

// parseOption returns the option that a word names, or 0.
func parseOption(word []byte) Option {
	if len(word) == 0 || !isLetter(word[0]) {
		return 0
	}
	for bit := len(optionWords) - 1; bit >= 0; bit-- { // the clients send the last ones most often
		if isWord(word, optionWords[bit]) {
			return 1 << bit
		}
	}
	return 0
}

// isWord reports whether word is the upper-case ASCII name, in any case.
func isWord[W string | []byte](word W, name string) bool {
	if len(word) != len(name) {
		return false
	}
	for i := range len(name) {
		if word[i]&^0x20 != name[i] {
			return false
		}
	}
	return true
}

func isLetter(b byte) bool { return 'a' <= b|0x20 && b|0x20 <= 'z' }

// String names the options, as in "PEEK, FORCE or ATMOST".
func (o Option) String() string {
	var words []string
	for bit, word := range optionWords {
		if o&(1<<bit) != 0 {
			words = append(words, word)
		}
	}
	last := len(words) - 1
	if last < 1 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:last], ", ") + " or " + words[last]
}

// ModeOption returns the option that selects a mode, or 0 for limit.Consume.
func ModeOption(m limit.Mode) Option {
	switch m {
	case limit.Peek:
		return OptPeek
	case limit.Force:
		return OptForce
	case limit.AtMost:
		return OptAtMost
	}
	return 0
}

// Options are the cost and the options of a command with one limit.
type Options struct {
	Cost    int64
	Given   Option
	ID      []byte
	TTL     Period
	MaxWait Period
	Address []byte // of FROM

	UnlessBlocked []byte
}

// Mode returns the engine's mode for the options.
func (o *Options) Mode() limit.Mode {
	switch o.Given & OptModes {
	case OptPeek:
		return limit.Peek
	case OptForce:
		return limit.Force
	case OptAtMost:
		return limit.AtMost
	}
	return limit.Consume
}

// Window returns the kind of window that the options select.
func (o *Options) Window() limit.Kind {
	switch o.Given & OptWindows {
	case OptFixed:
		return limit.KindFixed
	case OptLog:
		return limit.KindLog
	}
	return limit.KindSliding
}

// Parse reads an optional cost and the known options into o, which is zero. An option with a value may stand anywhere.
func (o *Options) Parse(args [][]byte, known Option) *SyntaxError {
	var room [8][]byte
	rest, err := o.CutTerms(room[:0], args, known)
	if err != nil {
		return err
	}
	if known&OptAddress != 0 {
		rest, err = o.cutAddresses(rest)
		if err != nil {
			return err
		}
	}
	return o.parseCostAndFlags(rest, known&^OptAddress)
}

// CutTerms reads those of ID, TTL and MAXWAIT that are known, and appends the other words to rest.
func (o *Options) CutTerms(rest, args [][]byte, known Option) ([][]byte, *SyntaxError) {
	for ; len(args) > 0; args = args[1:] {
		opt := parseOption(args[0]) & known & OptTerms
		switch {
		case opt == 0:
			rest = append(rest, args[0])
			continue
		case o.Given&opt != 0:
			return nil, errTwice(opt)
		case len(args) == 1 && opt == OptID:
			return nil, errMissingID()
		case len(args) == 1:
			return nil, syntaxError("ERR " + opt.String() + " must be followed by a period, such as 30s")
		}
		o.Given |= opt
		args = args[1:]
		var err *SyntaxError
		switch opt {
		case OptTTL:
			err = o.TTL.parseTTL(args[0])
		case OptMaxWait:
			err = o.MaxWait.parseMaxWait(args[0])
		default:
			o.ID, err = args[0], ValidateID(args[0])
		}
		if err != nil {
			return nil, err
		}
	}
	switch o.Given & OptReceipt {
	case OptTTL:
		return nil, syntaxError(errTTLWithoutID)
	case OptID:
		o.TTL.Nanos = engine.DefaultReceiptTTL
	}
	return rest, nil
}

// cutAddresses reads FROM and UNLESSBLOCKED with their addresses, and removes them from words.
func (o *Options) cutAddresses(words [][]byte) ([][]byte, *SyntaxError) {
	for i := 0; i < len(words); {
		opt, address := OptFrom, &o.Address
		// A second FROM, or one without an address, stays and gets the error that releases have replied.
		isFrom := isWord(words[i], "FROM") && o.Given&OptFrom == 0 && i+1 < len(words)
		if IsUnlessBlocked(words[i]) {
			opt, address = OptUnlessBlocked, &o.UnlessBlocked
		} else if !isFrom {
			i++
			continue
		}
		if o.Given&opt != 0 {
			return nil, errTwice(opt)
		}
		if i+1 == len(words) {
			return nil, syntaxError("ERR " + opt.String() + " must be followed by an address, such as 203.0.113.9")
		}
		if err := validateAddress(words[i+1]); err != nil {
			return nil, err
		}
		o.Given |= opt
		*address = words[i+1]
		words = append(words[:i], words[i+2:]...)
	}
	return words, nil
}

func validateAddress(word []byte) *SyntaxError {
	if _, ok := policy.ParseNetwork(word); !ok {
		return errInvalid("address", word, "one like 203.0.113.9 or 2001:db8::1")
	}
	return nil
}

// parseCostAndFlags reads an optional cost and the options without a value.
func (o *Options) parseCostAndFlags(words [][]byte, known Option) *SyntaxError {
	o.Cost = 1
	for i, word := range words {
		opt := parseOption(word)
		if opt == 0 && i == 0 {
			if cost, ok := input.Units(word); ok {
				o.Cost = cost
				continue
			}
			if len(word) == 0 || !isLetter(word[0]) { // a word is more likely a mistyped option than a cost
				return errInvalid("cost", word, wantCost)
			}
		}
		if opt&known == 0 {
			return errInvalid("option", word, known.String())
		}
		if o.Given&opt != 0 {
			return errTwice(opt)
		}
		for _, group := range [...]Option{OptModes, OptWindows} {
			if opt&group != 0 && o.Given&group != 0 {
				return syntaxError(ErrOptionsExclude((o.Given & group).String(), opt.String()))
			}
		}
		o.Given |= opt
	}
	return nil
}

// parseTTL reads how long a receipt lives.
func (p *Period) parseTTL(word []byte) *SyntaxError {
	nanos, ok := input.Period(word)
	*p = Period{word, nanos}
	switch {
	case !ok:
		return errInvalid("ttl", word, "a period from 1ms to 24h, like 30s or 10m")
	case nanos > engine.MaxReceiptTTL:
		return errInvalid("ttl", word, "at most 24h")
	}
	return nil
}

// parseMaxWait reads the period of MAXWAIT, for engine.Request.
func (p *Period) parseMaxWait(word []byte) *SyntaxError {
	nanos, ok := input.MaxWait(word)
	*p = Period{word, nanos}
	if !ok {
		return errInvalid("maximum wait", word, policy.WantPeriod(word))
	}
	return nil
}

// ValidateID returns the error for an ID of an invalid length, or nil.
func ValidateID(id []byte) *SyntaxError {
	if len(id) >= 1 && len(id) <= limit.MaxLeaseID {
		return nil
	}
	const want = "1 to 128 bytes"
	err := errInvalid("request id", id, want)
	err.leaseLine = ErrInvalid("lease id", id, want)
	return err
}
