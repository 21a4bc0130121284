package check

import (
	"strings"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/limit"
	"github.com/stint-dev/stint/engine/policy"
	"github.com/stint-dev/stint/server/input"
)

// Option is a bit set of the options that may follow the positional arguments of LIMIT, THROTTLE and similar
// commands.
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

	// The remaining options take a value.
	OptID
	OptTTL
	OptMaxWait
	OptReport
	OptFrom
	OptUnlessBlocked
)

// Sets of options.
const (
	OptModes   = OptPeek | OptForce | OptAtMost // mutually exclusive
	OptWindows = OptFixed | OptSliding | OptLog // mutually exclusive
	OptReceipt = OptID | OptTTL
	OptTerms   = OptReceipt | OptMaxWait
	OptAddress = OptFrom | OptUnlessBlocked
	OptAll     = OptUnlessBlocked<<1 - 1
)

// optionNames holds the option names, indexed by bit position.
var optionNames = [...]string{"FIXED", "SLIDING", "LOG", "PEEK", "FORCE", "ATMOST", "SHADOW", "ID", "TTL", "MAXWAIT", "REPORT", "FROM", "UNLESSBLOCKED"}

// parseOption returns the option named by arg, or 0.
func parseOption(arg []byte) Option {
	if len(arg) == 0 || !isLetter(arg[0]) {
		return 0
	}
	for bit := len(optionNames) - 1; bit >= 0; bit-- { // search backwards, because the last options are the most common
		if equalsKeyword(arg, optionNames[bit]) {
			return 1 << bit
		}
	}
	return 0
}

// equalsKeyword reports whether arg equals name, ignoring case. name must consist of upper-case ASCII letters.
func equalsKeyword[W string | []byte](arg W, name string) bool {
	if len(arg) != len(name) {
		return false
	}
	if string(arg) == name { // clients send upper case, and this compares whole words instead of bytes
		return true
	}
	for i := range len(name) {
		if arg[i]&^0x20 != name[i] {
			return false
		}
	}
	return true
}

func isLetter(b byte) bool { return 'a' <= b|0x20 && b|0x20 <= 'z' }

// String names the options, as in "PEEK, FORCE or ATMOST".
func (o Option) String() string {
	var names []string
	for bit, name := range optionNames {
		if o&(1<<bit) != 0 {
			names = append(names, name)
		}
	}
	last := len(names) - 1
	if last < 1 {
		return strings.Join(names, "")
	}
	return strings.Join(names[:last], ", ") + " or " + names[last]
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
	Report  []byte // the value of the REPORT option
	Address []byte // the value of the FROM option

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

// Window returns the kind of window that the options select, or limit.None if they select none.
func (o *Options) Window() limit.Kind {
	switch o.Given & OptWindows {
	case OptFixed:
		return limit.KindFixed
	case OptSliding:
		return limit.KindSliding
	case OptLog:
		return limit.KindLog
	}
	return limit.None
}

// Parse reads an optional cost and options into o, which must be the zero value. The argument known is the set of
// accepted options. Options that take a value may appear at any position.
func (o *Options) Parse(args [][]byte, known Option) *SyntaxError {
	var buf [8][]byte
	rest, err := o.CutTerms(buf[:0], args, known)
	if err != nil {
		return err
	}
	if known&OptAddress != 0 {
		rest, err = o.extractAddressOptions(rest)
		if err != nil {
			return err
		}
	}
	return o.parseCostAndFlags(rest, known&^(OptAddress|OptReport))
}

// CutTerms parses the options ID, TTL, MAXWAIT and REPORT, and appends all other args to rest. It recognizes only
// options that are in the set named known.
func (o *Options) CutTerms(rest, args [][]byte, known Option) ([][]byte, *SyntaxError) {
	for ; len(args) > 0; args = args[1:] {
		opt := parseOption(args[0]) & known & (OptTerms | OptReport)
		switch {
		case opt == 0:
			rest = append(rest, args[0])
			continue
		case o.Given&opt != 0:
			return nil, duplicateOptionError(opt)
		case len(args) == 1 && opt == OptID:
			return nil, missingIDError()
		case len(args) == 1 && opt == OptReport:
			return nil, invalidReportError(nil)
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
		case OptReport:
			o.Report = emptyIfNil(args[0])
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

func isUnlessBlocked(arg []byte) bool { return equalsKeyword(arg, "UNLESSBLOCKED") }

// extractAddressOptions reads FROM and UNLESSBLOCKED with their addresses, and removes them from args.
func (o *Options) extractAddressOptions(args [][]byte) ([][]byte, *SyntaxError) {
	for i := 0; i < len(args); {
		opt, address := OptFrom, &o.Address
		// A repeated FROM, or a FROM without an address, is left in args, so that it gets the same error as in
		// earlier releases.
		isFrom := equalsKeyword(args[i], "FROM") && o.Given&OptFrom == 0 && i+1 < len(args)
		if isUnlessBlocked(args[i]) {
			opt, address = OptUnlessBlocked, &o.UnlessBlocked
		} else if !isFrom {
			i++
			continue
		}
		if o.Given&opt != 0 {
			return nil, duplicateOptionError(opt)
		}
		if i+1 == len(args) {
			return nil, syntaxError("ERR " + opt.String() + " must be followed by an address, such as 203.0.113.9")
		}
		if err := validateAddress(args[i+1]); err != nil {
			return nil, err
		}
		o.Given |= opt
		*address = args[i+1]
		args = append(args[:i], args[i+2:]...)
	}
	return args, nil
}

func validateAddress(arg []byte) *SyntaxError {
	if _, ok := policy.ParseNetwork(arg); !ok {
		return invalidArgError("address", arg, "one like 203.0.113.9 or 2001:db8::1")
	}
	return nil
}

// parseCostAndFlags reads an optional cost and the options without a value.
func (o *Options) parseCostAndFlags(args [][]byte, known Option) *SyntaxError {
	o.Cost = 1
	for i, arg := range args {
		opt := parseOption(arg)
		if opt == 0 && i == 0 {
			if cost, ok := input.Units(arg); ok {
				o.Cost = cost
				continue
			}
			if len(arg) == 0 || !isLetter(arg[0]) { // an arg that starts with a letter is more likely a mistyped option
				return invalidArgError("cost", arg, wantCost)
			}
		}
		if opt&known == 0 {
			return invalidArgError("option", arg, known.String())
		}
		if o.Given&opt != 0 {
			return duplicateOptionError(opt)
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

// parseTTL parses the value of the TTL option, the lifetime of a receipt.
func (p *Period) parseTTL(arg []byte) *SyntaxError {
	nanos, ok := input.Period(arg)
	*p = Period{arg, nanos}
	switch {
	case !ok:
		return invalidArgError("ttl", arg, "a period from 1ms to 24h, like 30s or 10m")
	case nanos > engine.MaxReceiptTTL:
		return invalidArgError("ttl", arg, "at most 24h")
	}
	return nil
}

// parseMaxWait reads the period of MAXWAIT, for engine.Request.
func (p *Period) parseMaxWait(arg []byte) *SyntaxError {
	nanos, ok := input.MaxWait(arg)
	*p = Period{arg, nanos}
	if !ok {
		return invalidArgError("maximum wait", arg, policy.WantPeriod(arg))
	}
	return nil
}

// ValidateID returns the error for an ID of an invalid length, or nil.
func ValidateID(id []byte) *SyntaxError {
	if len(id) >= 1 && len(id) <= limit.MaxLeaseID {
		return nil
	}
	const want = "1 to 128 bytes"
	err := invalidArgError("request id", id, want)
	err.leaseLine = ErrInvalid("lease id", id, want)
	return err
}
