package cli

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/input"
)

// An Option is a field of a struct. It is set by --name, by the variable STINT_NAME, or by the key name in the
// config file. A field needs a help tag to be an option, and nested structs are searched for options too. The tags
// are:
//
//	help, placeholder, group            text for --help
//	default                             the default value
//	name                                the option's name, if it differs from the field's
//	cmd                                 a default that applies only to the command-line program
//	negated                             the field is true for "no"
//	aliases                             another name, which has a variable too
//	rival                               another option for the same value; of the two, only the one from the stronger source is used
//	arg                                 the field is a positional argument
//	optional                            the argument may be missing
//	example                             a sample value for the error about a missing argument
//	mixed                               options may follow this list of arguments
//	signed                              this argument may be a negative number
//	stdin                               this argument may be -, for the standard input or output
//	target                              selects the server, database or user; an argument that resembles it is rejected
//	whole                               commas do not separate the elements of this list
//	unread                              this --config does not set the command's other options
type Option struct {
	Name    string
	Field   string // path of the struct field, such as Raft.NodeID
	Default string
	Tag     reflect.StructTag
	value   reflect.Value

	texts  []string // the value as text; a list has several
	source source   // where the value comes from
	typed  string   // the name or alias on the command line
	from   string   // the environment variable or config file line that set the option; empty for the command line
}

// source is where an option's value comes from. A later source takes precedence over an earlier one.
type source int

const (
	fromDefault source = iota
	fromConfigFile
	fromVariable
	fromAliasVariable // only the tools have aliases, so this is more specific than a variable that the server reads too
	fromCommandLine
)

// isGiven reports whether the option was set explicitly.
func (o *Option) isGiven() bool { return o.source != fromDefault }

// collectOptions returns the options and arguments of a struct.
func collectOptions(fields reflect.Value, prefix string) (options, args []*Option) {
	for f, v := range fields.Fields() {
		o := &Option{
			Name: cmp.Or(f.Tag.Get("name"), toKebabCase(f.Name)), Field: prefix + f.Name,
			Default: cmp.Or(f.Tag.Get("cmd"), f.Tag.Get("default")), Tag: f.Tag, value: v,
		}
		switch {
		case v.Kind() == reflect.Struct:
			more, places := collectOptions(v, o.Field+".")
			options, args = append(options, more...), append(args, places...)
		case o.hasTag("arg"):
			args = append(args, o)
		case o.hasTag("help"):
			if o.Default != "" {
				o.texts = []string{o.Default}
			}
			options = append(options, o)
		}
	}
	return options, args
}

// sortByGroup returns the options ordered by group. Groups are in order of first appearance.
func sortByGroup(options []*Option) []*Option {
	var names []string
	groups := map[string][]*Option{}
	for _, o := range options {
		name := o.Tag.Get("group")
		if groups[name] == nil {
			names = append(names, name)
		}
		groups[name] = append(groups[name], o)
	}
	var sorted []*Option
	for _, name := range names {
		sorted = append(sorted, groups[name]...)
	}
	return sorted
}

// toKebabCase turns MaxClients into max-clients.
func toKebabCase(field string) string {
	var b strings.Builder
	for i, r := range field {
		if i > 0 && r >= 'A' && r <= 'Z' {
			b.WriteByte('-')
		}
		b.WriteRune(r)
	}
	return strings.ToLower(b.String())
}

func (o *Option) hasTag(tag string) bool {
	_, there := o.Tag.Lookup(tag)
	return there
}

// IsSwitch reports whether the option needs no value.
func (o *Option) IsSwitch() bool { return o.value.Kind() == reflect.Bool && !o.hasTag("placeholder") }

func (o *Option) isList() bool { return o.value.Kind() == reflect.Slice }

// set records the option's text from the command line or the environment. For a list, text may hold several
// comma-separated elements, and repeated calls append.
func (o *Option) set(text string, source source, from string) {
	if !o.isGiven() || !o.isList() {
		o.texts = nil
	}
	if o.isList() {
		o.texts = append(o.texts, strings.FieldsFunc(text, func(r rune) bool { return r == ',' && !o.hasTag("whole") })...)
	} else {
		o.texts = []string{text}
	}
	o.source, o.from = source, from
}

// decodeIntoField sets the field. Its error says which values are allowed.
func (o *Option) decodeIntoField() error {
	if o.isList() && (o.isGiven() || len(o.texts) > 0) {
		o.value.Set(reflect.ValueOf(append([]string{}, o.texts...))) // never nil, because a nil slice would select the default
		return nil
	}
	if len(o.texts) == 0 {
		return nil
	}
	text, v := o.texts[0], o.value
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
		return nil
	case reflect.Bool:
		on, err := input.ParseBool(text)
		v.SetBool(on != o.hasTag("negated"))
		if err != nil && !o.IsSwitch() {
			return fmt.Errorf("%q is not one of yes, no", text)
		}
		return err
	}
	n, err := o.parseNumber(text, v.Type())
	switch {
	case err != nil:
		return err
	case v.OverflowInt(n):
		return fmt.Errorf("%q is too large a number", text)
	case n == 0 && o.value.CanInt() && o.Default != "" && o.Default != "0": // the zero value would silently select the default
		return fmt.Errorf("0 is out of range: want a positive value, such as the default %s", o.Default)
	}
	v.SetInt(n)
	return nil
}

// parseNumber reads a duration, a size or a count.
func (o *Option) parseNumber(text string, t reflect.Type) (int64, error) {
	if t == reflect.TypeFor[time.Duration]() {
		d, err := input.ParseDuration(text)
		return int64(d), err
	}
	if o.Tag.Get("placeholder") == "SIZE" {
		return input.ParseSize(text)
	}
	n, err := strconv.ParseUint(text, 10, 63) // base 10, because Go's literal syntax would read 010 as octal
	if errors.Is(err, strconv.ErrRange) {
		return 0, fmt.Errorf("%q is too large a number", text)
	}
	if err != nil {
		return 0, fmt.Errorf("%q is not a whole number: want decimal digits only", text)
	}
	return int64(n), nil
}

// OptionError says that the value of an option is wrong. Its text begins with the flag.
type OptionError interface {
	error
	Option() string // the name without dashes
}

// Invalid returns an OptionError. text says what is wrong and what is allowed.
func Invalid(flag, text string) error { return &optionError{flag, text} }

type optionError struct{ flag, text string }

func (e *optionError) Error() string  { return "--" + e.flag + ": " + e.text }
func (e *optionError) Option() string { return e.flag }
