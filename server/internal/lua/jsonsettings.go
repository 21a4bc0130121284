package lua

import (
	"fmt"
	"math"
	"slices"

	"github.com/stint-dev/stint/server/internal/lua/internal/interp"
)

// jsonSettings holds a value for each jsonOption. Redis keeps these settings until SCRIPT FLUSH, but stint resets
// them for every run. Otherwise one client could change another's results, and nodes would behave differently.
type jsonSettings [len(jsonOptions)]int

type jsonOption int

const (
	sparseConvert jsonOption = iota
	sparseRatio
	sparseSafe
	encodeDepth
	decodeDepth
	numberPrecision
	keepBuffer
	encodeInvalid
	decodeInvalid
)

// The values of an enumerated option. jsonChoices holds their names.
const (
	jsonOff = iota
	jsonOn
	jsonAsNull
)

var jsonChoices = []string{"off", "on", "null"}

var jsonOptions = [...]struct {
	min, max int
	choice   bool
}{
	sparseConvert:   {max: jsonOn, choice: true},
	sparseRatio:     {max: math.MaxInt32},
	sparseSafe:      {max: math.MaxInt32},
	encodeDepth:     {min: 1, max: math.MaxInt32},
	decodeDepth:     {min: 1, max: math.MaxInt32},
	numberPrecision: {min: 1, max: 14},
	keepBuffer:      {max: jsonOn, choice: true},
	encodeInvalid:   {max: jsonAsNull, choice: true},
	decodeInvalid:   {max: jsonOn, choice: true},
}

var jsonDefaults = jsonSettings{
	sparseRatio: 2, sparseSafe: 10, encodeDepth: 1000, decodeDepth: 1000, numberPrecision: 14, keepBuffer: jsonOn, decodeInvalid: jsonOn,
}

// jsonSettingsOf returns the settings of the running cjson function. The caller must not modify them.
func jsonSettingsOf(m *interp.Machine) *jsonSettings {
	if s, ok := (*interp.Settings(m)).(*jsonSettings); ok {
		return s
	}
	return &jsonDefaults
}

// newJSONOptionSetter returns a builtin that takes one argument per option. The builtin sets the options whose
// arguments are not nil, and returns the current value of each option.
func newJSONOptionSetter(name string, options ...jsonOption) interp.Builtin {
	return interp.Builtin{Name: name, Run: func(m *interp.Machine, from int) {
		kept := interp.Settings(m)
		if *kept == nil {
			own := jsonDefaults
			*kept = &own
		}
		s := (*kept).(*jsonSettings)
		if len(m.Stack)-from > len(options) {
			m.FailArg(len(options), "found too many arguments")
		}
		for i, o := range options {
			if m.Result(from, i).Kind != interp.KindNil {
				s[o] = o.parseArgument(m, from, i)
			}
		}
		m.Give(from)
		for _, o := range options {
			m.Stack = append(m.Stack, o.toLuaValue(m, s[o]))
		}
	}}
}

func (o jsonOption) parseArgument(m *interp.Machine, from, i int) int {
	switch valid, kind := jsonOptions[o], m.Result(from, i).Kind; {
	case !valid.choice:
		n := m.IntArgument(from, i)
		if n < valid.min || n > valid.max {
			m.FailArg(0, fmt.Sprintf("expected integer between %d and %d", valid.min, valid.max)) // Redis always reports argument #1 here
		}
		return n
	case kind == interp.KindFalse:
		return jsonOff
	case kind == interp.KindTrue:
		return jsonOn
	default:
		word := string(m.StringArgument(from, i))
		n := slices.Index(jsonChoices[:valid.max+1], word)
		if n < 0 {
			m.FailArg(i, "invalid option '"+word+"'")
		}
		return n
	}
}

func (o jsonOption) toLuaValue(m *interp.Machine, n int) interp.Value {
	switch {
	case !jsonOptions[o].choice:
		return interp.Number(float64(n))
	case n == jsonAsNull:
		return m.NewString([]byte(jsonChoices[n]))
	}
	return interp.Boolean(n == jsonOn)
}
