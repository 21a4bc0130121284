package values

import (
	"bytes"
	"math"
	"math/big"
	"slices"

	"github.com/stint-dev/stint/engine"
	"github.com/stint-dev/stint/engine/data"
	"github.com/stint-dev/stint/server/internal/command"
)

var stringRows = []commandRow{
	{"get", "0.2.0", 2, read, "key", "Replies a string", runGet, first, readsValue},
	{"set", "0.2.0", -3, write, "key value [NX | XX] [GET] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]",
		"Makes a key hold a string, whatever it held", runSet, first, slowInRedis(command.Traits{Access: command.AccessWrite, Scope: command.KeyWithGet})},
	{"setnx", "0.2.0", 3, write, "key value", "Makes a key hold a string if it holds nothing", setnx, first, writesValue},
	{"setex", "0.2.0", 4, write, "key seconds value", "Makes a key hold a string for a time", func(c *command.Ctx) { runSetEx(c, seconds) }, first, slowInRedis(writesValue)},
	{"psetex", "0.2.0", 4, write, "key milliseconds value", "Makes a key hold a string for a time", func(c *command.Ctx) { runSetEx(c, milliseconds) }, first, slowInRedis(writesValue)},
	{"getset", "0.2.0", 3, write, "key value", "Makes a key hold a string and replies the one before", getset, first, readsAndWrites},
	{"getdel", "0.2.0", 2, free, "key", "Replies a string and removes its key", getdel, first, readsAndWrites},
	{"getex", "0.2.0", -2, free, "key [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST]",
		"Replies a string and changes its time to live", getex, first, readsAndWrites},
	{"mget", "0.2.0", -2, read, "key [key ...]", "Replies the strings under several keys", mget, all, readsValue},
	{"mset", "0.2.0", -3, write, "key value [key value ...]", "Makes several keys hold strings", mset, pairs, slowInRedis(writesValue)},
	{"msetnx", "0.2.0", -3, write, "key value [key value ...]", "Makes several keys hold strings if none of them holds anything", msetnx, pairs, slowInRedis(writesValue)},
	{"append", "0.2.0", 3, write, "key value", "Appends to a string and replies its length", runAppend, first, writesValue},
	{"strlen", "0.2.0", 2, read, "key", "Replies the length of a string", strlen, first, readsMetadata},
	{"getrange", "0.2.0", 4, read, "key start end", "Replies a part of a string", getrange, first, slowInRedis(readsValue)},
	{"substr", "0.2.0", 4, read, "key start end", "Does what GETRANGE does", getrange, first, slowInRedis(readsValue)},
	{"setrange", "0.2.0", 4, write, "key offset value", "Writes over a part of a string and replies its length", setrange, first, slowInRedis(writesValue)},
	{"incr", "0.2.0", 2, write, "key", "Adds 1 to a number and replies it", func(c *command.Ctx) { incrementBy(c, 1) }, first, readsAndWrites},
	{"decr", "0.2.0", 2, write, "key", "Subtracts 1 from a number and replies it", func(c *command.Ctx) { incrementBy(c, -1) }, first, readsAndWrites},
	{"incrby", "0.2.0", 3, write, "key increment", "Adds to a number and replies it", incrby, first, readsAndWrites},
	{"decrby", "0.2.0", 3, write, "key decrement", "Subtracts from a number and replies it", decrby, first, readsAndWrites},
	{"incrbyfloat", "0.2.0", 3, write, "key increment", "Adds to a number that may have a fraction and replies it", incrbyfloat, first, readsAndWrites},
	{"increx", "0.2.0", -2, write,
		"key [BYINT increment | BYFLOAT increment] [LBOUND lower] [UBOUND upper] [SATURATE] [EX seconds | PX milliseconds | EXAT unix-time-seconds | PXAT unix-time-milliseconds | PERSIST] [ENX]",
		"Adds to a number within bounds, sets its time to live, and replies it and what was added", increx, first, readsAndWrites},
}

func runGet(c *command.Ctx) {
	if v, found, ok := openValue(c, c.Args[1], data.String); ok {
		writeStringOrNull(c, v, found)
	}
}

func writeStringOrNull(c *command.Ctx, v *data.Value, found bool) {
	if found {
		c.W.Bulk(v.Text())
	} else {
		c.W.Null()
	}
}

// setString stores a string that expires at until, replacing a value of any type. On failure it writes the error
// reply.
func setString(c *command.Ctx, key, value []byte, until int64) bool {
	err := c.Tx.Set(key, value, until)
	if err != nil {
		writeEngineError(c, err)
	}
	return err == nil
}

// setOptions are the options after the value of SET, or after the key of GETEX and INCREX.
type setOptions struct {
	nx, xx, get   bool
	keep, persist bool

	time     []byte // the argument of EX, PX, EXAT or PXAT, or nil
	unit     unit
	absolute bool
	until    int64 // the resulting expiry time, unix ns; 0 if none was given
}

// parseOption parses one option and returns how many arguments it consumed. It returns 0 if the option is unknown
// or conflicts with an earlier option.
func (o *setOptions) parseOption(args [][]byte, name string) int {
	word := args[0]
	timed := o.time != nil || o.keep || o.persist
	switch {
	case name == "set" && isOption(word, "NX") && !o.xx:
		o.nx = true
	case name == "set" && isOption(word, "XX") && !o.nx:
		o.xx = true
	case name == "set" && isOption(word, "GET"):
		o.get = true
	case name == "set" && isOption(word, "KEEPTTL") && !timed:
		o.keep = true
	case name != "set" && isOption(word, "PERSIST") && !timed:
		o.persist = true
	default:
		for _, u := range []struct {
			word string
			unit
			absolute bool
		}{{"EX", seconds, false}, {"PX", milliseconds, false}, {"EXAT", seconds, true}, {"PXAT", milliseconds, true}} {
			if isOption(word, u.word) && len(args) > 1 && !timed {
				o.time, o.unit, o.absolute = args[1], u.unit, u.absolute
				return 2
			}
		}
		return 0
	}
	return 1
}

// parseAll reads all options. On failure it writes the error reply.
func (o *setOptions) parseAll(c *command.Ctx, args [][]byte, name string) bool {
	for len(args) > 0 {
		n := o.parseOption(args, name)
		if n == 0 {
			c.W.Error(command.ErrSyntax)
			return false
		}
		args = args[n:]
	}
	return o.resolveExpiry(c, name)
}

// resolveExpiry sets o.until from the expiry option, if there is one. On failure it writes the error reply.
func (o *setOptions) resolveExpiry(c *command.Ctx, name string) (ok bool) {
	if o.time == nil {
		return true
	}
	o.until, ok = parseExpiry(c, o.time, o.unit, o.absolute, name)
	return ok
}

func runSet(c *command.Ctx) {
	key, value := c.Args[1], c.Args[2]
	var o setOptions
	if len(c.Args) == 3 {
		if c.Key(key) && setString(c, key, value, engine.Forever) {
			c.W.OK()
		}
		return
	}
	if !o.parseAll(c, c.Args[3:], "set") || !c.Key(key) {
		return
	}
	before := len(c.W.B)
	if o.get {
		// Write the reply first, because Set overwrites the old value.
		v, found, ok := openValue(c, key, data.String)
		if !ok {
			return
		}
		writeStringOrNull(c, v, found)
	}
	if (o.nx || o.xx) && c.Tx.Exists(key) == o.nx {
		if !o.get {
			c.W.Null()
		}
		return
	}
	until := int64(engine.Forever)
	if o.until != 0 {
		until = o.until
	} else if at, ok := c.Tx.Expiry(key); o.keep && ok {
		until = at
	}
	if err := c.Tx.Set(key, value, until); err != nil {
		c.W.B = c.W.B[:before]
		writeEngineError(c, err)
	} else if !o.get {
		c.W.OK()
	}
}

func setnx(c *command.Ctx) {
	switch key := c.Args[1]; {
	case !c.Key(key):
	case c.Tx.Exists(key):
		c.W.Int(0)
	case setString(c, key, c.Args[2], engine.Forever):
		c.W.Int(1)
	}
}

func runSetEx(c *command.Ctx, u unit) {
	until, ok := parseExpiry(c, c.Args[2], u, false, c.Name())
	if ok && c.Key(c.Args[1]) && setString(c, c.Args[1], c.Args[3], until) {
		c.W.OK()
	}
}

func getset(c *command.Ctx) {
	v, found, ok := openValue(c, c.Args[1], data.String)
	if !ok {
		return
	}
	before := len(c.W.B)
	writeStringOrNull(c, v, found)
	if err := c.Tx.Set(c.Args[1], c.Args[2], engine.Forever); err != nil {
		c.W.B = c.W.B[:before]
		writeEngineError(c, err)
	}
}

func getdel(c *command.Ctx) {
	if v, found, ok := openValue(c, c.Args[1], data.String); ok {
		writeStringOrNull(c, v, found)
		c.Tx.Delete(c.Args[1])
	}
}

func getex(c *command.Ctx) {
	var o setOptions
	if !o.parseAll(c, c.Args[2:], "getex") {
		return
	}
	v, found, ok := openValue(c, c.Args[1], data.String)
	if !ok {
		return
	}
	writeStringOrNull(c, v, found)
	switch {
	case !found:
	case o.persist:
		c.Tx.Expire(c.Args[1], engine.Forever)
	case o.until != 0:
		c.Tx.Expire(c.Args[1], o.until)
	}
}

func mget(c *command.Ctx) {
	if !c.Keys(c.Args[1:]) {
		return
	}
	c.W.Array(len(c.Args) - 1)
	for i, key := range c.Args[1:] {
		c.Breathe(i)
		v, found, err := c.Tx.Open(key, data.String)
		writeStringOrNull(c, v, found && err == nil)
	}
}

// parseMSetKeys returns the keys of MSET. If a value is missing or a key is invalid, it writes the error reply and
// returns nil.
func parseMSetKeys(c *command.Ctx) (keys [][]byte) {
	if len(c.Args)%2 == 0 {
		c.WrongArity()
		return nil
	}
	for i := 1; i < len(c.Args); i += 2 {
		keys = append(keys, c.Args[i])
	}
	if !c.Keys(keys) {
		return nil
	}
	return keys
}

func mset(c *command.Ctx) {
	if setPairs(c, parseMSetKeys(c)) {
		c.W.OK()
	}
}

func msetnx(c *command.Ctx) {
	keys := parseMSetKeys(c)
	if slices.ContainsFunc(keys, c.Tx.Exists) {
		c.W.Int(0)
		return
	}
	if setPairs(c, keys) {
		c.W.Int(1)
	}
}

// setPairs sets all keys or, if that fails, none.
func setPairs(c *command.Ctx, keys [][]byte) bool {
	return c.Tx.Savepoint(func() bool {
		for i, key := range keys {
			if !setString(c, key, c.Args[2+2*i], engine.Forever) {
				return false
			}
		}
		return keys != nil
	})
}

func runAppend(c *command.Ctx) {
	v, _, ok := openValueForInsert(c, data.String)
	if !ok {
		return
	}
	if len(v.Text())+len(c.Args[2]) > maxStringBytes {
		c.W.Error(errTooLong)
		return
	}
	saveStringRange(c, v, v.Len(), c.Args[2])
}

// saveStringRange writes part at offset into the most recently opened string, and replies with the new length.
func saveStringRange(c *command.Ctx, v *data.Value, offset int, part []byte) {
	n := max(v.Len(), offset+len(part))
	if err := c.Tx.SaveRange(c.Args[1], offset, part); err != nil {
		writeEngineError(c, err)
		return
	}
	c.W.Int(int64(n))
}

func strlen(c *command.Ctx) {
	if v, _, ok := openValue(c, c.Args[1], data.String); ok {
		c.W.Int(int64(v.Len()))
	}
}

func getrange(c *command.Ctx) {
	from, ok := parseIntArg(c, c.Args[2])
	if !ok {
		return
	}
	to, ok := parseIntArg(c, c.Args[3])
	if !ok {
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.String)
	if !ok {
		return
	}
	if from < 0 && to < 0 && from > to {
		c.W.Bulk(nil)
		return
	}
	at, n := normalizeRange(from, max(normalizeIndex(to, v.Len()), 0), v.Len())
	c.W.Bulk(v.Text()[at : at+n])
}

func setrange(c *command.Ctx) {
	offset, ok := parseIntArg(c, c.Args[2])
	if !ok {
		return
	}
	if offset < 0 {
		c.W.Error("ERR offset is out of range")
		return
	}
	v, _, ok := openValue(c, c.Args[1], data.String)
	if !ok {
		return
	}
	part := c.Args[3]
	if len(part) == 0 {
		c.W.Int(int64(v.Len()))
		return
	}
	if offset > maxStringBytes-int64(len(part)) {
		c.W.Error(errTooLong)
		return
	}
	if size := int(offset) + len(part); size >= memoryCheckBytes {
		if v, _, ok = checkMemoryAndReopen(c, v, size); !ok {
			return
		}
	}
	saveStringRange(c, v, int(offset), part)
}

func incrementBy(c *command.Ctx, by int64) {
	if !c.Key(c.Args[1]) {
		return
	}
	n, err := c.Tx.Add(c.Args[1], by)
	if err != nil {
		writeEngineError(c, err)
		return
	}
	c.W.Int(n)
}

func incrby(c *command.Ctx) {
	if by, ok := parseIntArg(c, c.Args[2]); ok {
		incrementBy(c, by)
	}
}

func decrby(c *command.Ctx) {
	by, ok := parseIntArg(c, c.Args[2])
	if !ok {
		return
	}
	if by == math.MinInt64 {
		c.W.Error("ERR decrement would overflow")
		return
	}
	incrementBy(c, -by)
}

func incrbyfloat(c *command.Ctx) {
	v, found, ok := openValue(c, c.Args[1], data.String)
	if !ok {
		return
	}
	by, ok := parseLongDouble(c.Args[2])
	if !ok {
		c.W.Error(errNotFloat)
		return
	}
	sum, err := addToFloatText(v.Text(), found, by, errNotFloat)
	if err != "" {
		c.W.Error(err)
		return
	}
	v.SetText(sum)
	if saveValue(c, c.Args[1], v) {
		c.W.Bulk(sum)
	}
}

// Redis adds floats as C long doubles. With their 64-bit mantissa, 0.1 + 0.2 prints as 0.3, as people expect. A
// big.Float of the same precision does the same.

// minExponent is the exponent of the smallest long double. Smaller numbers are rejected, because adding them could
// take unbounded time and memory.
const minExponent = -16445

func parseLongDouble(arg []byte) (*big.Float, bool) {
	if _, ok := parseFloat(arg); !ok {
		return nil, false
	}
	f, _, err := big.ParseFloat(string(arg), 10, 64, big.ToNearestEven)
	return f, err == nil && f.MantExp(nil) >= minExponent
}

// addToFloatText increments the number in text, which counts as 0 if found is false. It formats the sum with at
// most 17 decimal places. notFloat is the error to return if text is not a number.
func addToFloatText(text []byte, found bool, by *big.Float, notFloat string) (sum []byte, err string) {
	total := new(big.Float).SetPrec(64)
	if found {
		is, ok := parseLongDouble(text)
		if !ok {
			return nil, notFloat
		}
		total = is
	}
	if total.IsInf() || by.IsInf() {
		return nil, errNotFinite
	}
	return formatLongDouble(new(big.Float).SetPrec(64).Add(total, by)), ""
}

// formatLongDouble writes a number with at most 17 digits after the point.
func formatLongDouble(f *big.Float) []byte {
	if f.MantExp(nil) < -60 { // shortcut for a value that rounds to 0, for which Append may compute thousands of digits
		return []byte("0")
	}
	text := f.Append(nil, 'f', 17)
	if bytes.IndexByte(text, '.') >= 0 {
		text = bytes.TrimRight(bytes.TrimRight(text, "0"), ".")
	}
	if string(text) == "-0" {
		text = text[1:]
	}
	return text
}

// increx is INCREX of Redis 8.8: a counter with bounds and a time to live in one command.
func increx(c *command.Ctx) {
	by, lower, upper := []byte("1"), []byte(nil), []byte(nil)
	fraction, counted, saturate, enx := false, false, false, false
	var o setOptions
	for args := c.Args[2:]; len(args) > 0; {
		word, n := args[0], 2
		switch {
		case isOption(word, "BYINT") && len(args) > 1 && !counted:
			by, counted = args[1], true
		case isOption(word, "BYFLOAT") && len(args) > 1 && !counted:
			by, counted, fraction = args[1], true, true
		case isOption(word, "LBOUND") && len(args) > 1 && lower == nil:
			lower = args[1]
		case isOption(word, "UBOUND") && len(args) > 1 && upper == nil:
			upper = args[1]
		case isOption(word, "SATURATE"):
			saturate, n = true, 1
		case isOption(word, "ENX"):
			enx, n = true, 1
		default:
			n = o.parseOption(args, "increx")
		}
		if n == 0 {
			c.W.Error(command.ErrSyntax)
			return
		}
		args = args[n:]
	}
	if enx && o.time == nil {
		c.W.Error(command.ErrSyntax)
		return
	}
	if !o.resolveExpiry(c, "increx") {
		return
	}
	sum := addIntWithinBounds
	if fraction {
		sum = addFloatWithinBounds
	}
	v, found, ok := openValue(c, c.Args[1], data.String)
	if !ok {
		return
	}
	text := []byte("0")
	if found {
		text = bytes.Clone(v.Text())
	}
	now, added, err := sum(text, by, lower, upper, saturate)
	if err != "" {
		c.W.Error(err)
		return
	}
	if added != nil {
		until, found := c.Tx.Expiry(c.Args[1])
		switch {
		case !found || o.persist:
			until = engine.Forever
		}
		if o.until != 0 && !(enx && found && until != engine.Forever) {
			until = o.until
		}
		if !setString(c, c.Args[1], now, until) {
			return
		}
	} else {
		added = []byte("0")
	}
	c.W.Array(2)
	for _, text := range [][]byte{now, added} {
		if fraction {
			c.W.DoubleText(text)
		} else {
			n, _ := parseInt(text)
			c.W.Int(n)
		}
	}
}

// addIntWithinBounds increments the integer in text, and returns the sum and the amount added. If the sum is out of
// bounds and saturate is set, the sum is clamped. If it is out of bounds without saturate, the value is returned
// unchanged and added is nil.
func addIntWithinBounds(text, by, lower, upper []byte, saturate bool) (sum, added []byte, err string) {
	var numbers [4]int64
	for i, arg := range [][]byte{text, by, lower, upper} {
		n, ok := parseInt(arg)
		if arg == nil {
			n = [4]int64{2: math.MinInt64, 3: math.MaxInt64}[i]
		} else if !ok {
			return nil, nil, errNotInteger
		}
		numbers[i] = n
	}
	n, more, low, high := numbers[0], numbers[1], numbers[2], numbers[3]
	if low > high {
		return nil, nil, "ERR LBOUND can't be greater than UBOUND"
	}
	after := n + more
	overflows := more > 0 && after < n
	underflows := more < 0 && after > n
	if overflows || (!underflows && after > high) {
		after = high
		if !saturate {
			return text, nil, ""
		}
	} else if underflows || after < low {
		after = low
		if !saturate {
			return text, nil, ""
		}
	}
	if (after > n) != (after-n > 0) {
		return nil, nil, errOverflow
	}
	return data.AppendInt(nil, after), data.AppendInt(nil, after-n), ""
}

// addFloatWithinBounds is like addIntWithinBounds, for floating-point numbers. Clamping to an infinite bound is an
// error.
func addFloatWithinBounds(text, by, lower, upper []byte, saturate bool) (sum, added []byte, err string) {
	var numbers [4]*big.Float
	for i, arg := range [][]byte{text, by, lower, upper} {
		if arg == nil {
			continue
		}
		n, ok := parseLongDouble(arg)
		if !ok {
			return nil, nil, errNotFloat
		}
		numbers[i] = n
	}
	n, more, low, high := numbers[0], numbers[1], numbers[2], numbers[3]
	if n.IsInf() || more.IsInf() {
		return nil, nil, errNotFinite
	}
	// As in Redis, an omitted bound is the largest or smallest finite number.
	lowAboveDefault := high == nil && low != nil && low.IsInf() && low.Sign() > 0
	highBelowDefault := low == nil && high != nil && high.IsInf() && high.Sign() < 0
	if lowAboveDefault || highBelowDefault || (low != nil && high != nil && low.Cmp(high) > 0) {
		return nil, nil, "ERR LBOUND can't be greater than UBOUND"
	}
	after := new(big.Float).SetPrec(64).Add(n, more)
	for _, bound := range []struct {
		at   *big.Float
		sign int
	}{{low, -1}, {high, 1}} {
		if bound.at != nil && after.Cmp(bound.at) == bound.sign {
			after = bound.at
			if !saturate {
				return formatLongDouble(n), nil, ""
			}
		}
	}
	if after.IsInf() {
		return nil, nil, "ERR applied increment would be Infinity"
	}
	return formatLongDouble(after), formatLongDouble(new(big.Float).SetPrec(64).Sub(after, n)), ""
}
