package main

import (
	"encoding"
	"reflect"
	"strings"

	"github.com/stint-dev/stint/server"
)

// An option is a field of a struct. It is set by --name, by the variable STINT_NAME, or by the key name in the config
// file. The field can have these tags:
//
//	help, default, placeholder, group   for --help
//	name                                the name, if it differs from that of the field
//	aliases                             another name
//	arg                                 it is an argument, which has no name on the command line
//	optional                            the argument may be missing
//	example                             an argument for the error message if it is missing
//	mixed                               options may follow this list of arguments
//	whole                               commas do not separate the elements of this list
//	unread                              this --config does not set the command's other options
type option struct {
	name  string
	tag   reflect.StructTag
	value reflect.Value

	texts []string // the value as text; a list has several
	given bool     // it was set, so this is not the default
	typed string   // the name or alias on the command line
	from  string   // the variable, or the line of the file, that has set it; empty: the command line
}

// optionsOf returns the options and arguments of a struct.
func optionsOf(fields reflect.Value) (options, args []*option) {
	for i := range fields.NumField() {
		f := fields.Type().Field(i)
		if f.Anonymous {
			more, places := optionsOf(fields.Field(i))
			options, args = append(options, more...), append(args, places...)
			continue
		}
		o := &option{name: f.Tag.Get("name"), tag: f.Tag, value: fields.Field(i)}
		if o.name == "" {
			o.name = hyphened(f.Name)
		}
		if o.has("arg") {
			args = append(args, o)
			continue
		}
		if text := f.Tag.Get("default"); text != "" {
			o.texts = []string{text}
		}
		options = append(options, o)
	}
	return options, args
}

// hyphened turns MaxClients into max-clients.
func hyphened(field string) string {
	var b strings.Builder
	for i, r := range field {
		if i > 0 && r >= 'A' && r <= 'Z' {
			b.WriteByte('-')
		}
		b.WriteRune(r)
	}
	return strings.ToLower(b.String())
}

func (o *option) has(tag string) bool {
	_, there := o.tag.Lookup(tag)
	return there
}

func (o *option) isBool() bool { return o.value.Kind() == reflect.Bool }
func (o *option) isList() bool { return o.value.Kind() == reflect.Slice }

// set sets the option to a text from the command line or the environment. The elements of a list are separated by
// commas, or given one by one.
func (o *option) set(text, from string) {
	if !o.given || !o.isList() {
		o.texts = nil
	}
	if o.isList() {
		o.texts = append(o.texts, strings.FieldsFunc(text, func(r rune) bool { return r == ',' && !o.has("whole") })...)
	} else {
		o.texts = []string{text}
	}
	o.given, o.from = true, from
}

// decode sets the field. Its error says which values are allowed.
func (o *option) decode() error {
	if len(o.texts) == 0 {
		return nil
	}
	if o.isList() {
		o.value.Set(reflect.ValueOf(o.texts))
		return nil
	}
	text, v := o.texts[0], o.value
	if v.Kind() == reflect.Pointer {
		v.Set(reflect.New(v.Type().Elem()))
		v = v.Elem()
	}
	if u, ok := v.Addr().Interface().(encoding.TextUnmarshaler); ok {
		return u.UnmarshalText([]byte(text))
	}
	if !o.isBool() {
		v.SetString(text)
		return nil
	}
	on, err := server.ParseBool(text)
	v.SetBool(on)
	return err
}

// optionError says that the value of an option is wrong.
type optionError struct {
	flag string // name without the dashes
	text string // what is wrong and what is allowed
}

func (e *optionError) Error() string { return "--" + e.flag + ": " + e.text }
