package embedded

import (
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/stint-dev/stint/server/input"
)

// option is a field of Config that has a flag.
type option struct {
	flag  string // flag name, without the leading dashes
	field string // field path, such as Config.Raft.NodeID
	tag   reflect.StructTag
	value reflect.Value
}

func (c *Config) options() []option { return optionsOf(reflect.ValueOf(c).Elem(), "Config.") }

func optionsOf(section reflect.Value, prefix string) (all []option) {
	for f, v := range section.Fields() {
		if v.Kind() == reflect.Struct {
			all = append(all, optionsOf(v, prefix+f.Name+".")...)
		} else if flag := f.Tag.Get("name"); flag != "" {
			all = append(all, option{flag, prefix + f.Name, f.Tag, v})
		}
	}
	return all
}

// applyDefault sets an unset option to its default, and rejects negative numbers. It copies slices and pointers,
// which the caller could modify later.
func (o option) applyDefault() (err error) {
	v, text := o.value, o.tag.Get("default")
	unset := v.IsZero()
	if unset && text == "" {
		return nil
	}
	if v.Kind() == reflect.Pointer {
		own := reflect.New(v.Type().Elem())
		if !unset {
			own.Elem().Set(v.Elem())
		}
		v.Set(own)
		v = own.Elem()
	}
	switch p := v.Addr().Interface().(type) {
	case *[]string:
		*p = slices.Clone(*p)
		if unset {
			*p = []string{text}
		}
	case *time.Duration:
		if unset {
			*p, err = input.ParseDuration(text)
		}
	case *int, *int64:
		if unset {
			var n int64
			n, err = input.ParseSize(text)
			v.SetInt(n)
		}
	default:
		if unset {
			v.SetString(text)
		}
	}
	if v.CanInt() && v.Int() < 0 {
		return optionErrorf(o.flag, "%v is negative", v.Interface())
	}
	return err
}

// isSet reports whether the option differs from its default. Call it after applyDefault. It does not work for slice
// or pointer options that have a default.
func (o option) isSet() bool {
	if o.value.Kind() == reflect.Slice {
		return o.value.Len() > 0
	}
	unset := o
	unset.value = reflect.New(o.value.Type()).Elem()
	_ = unset.applyDefault() // cannot fail: defaults are valid
	return !o.value.Equal(unset.value)
}

// makePathAbsolute makes the path of a file absolute, because an application may change its working directory before a Reload.
func (o option) makePathAbsolute() {
	if path := o.value.String(); strings.HasPrefix(o.tag.Get("placeholder"), "FILE") && path != "" && !filepath.IsAbs(path) {
		if abs, err := filepath.Abs(path); err == nil {
			o.value.SetString(abs)
		}
	}
}

// optionError says that the value of an option is wrong.
type optionError struct {
	flag string // flag name, without the leading dashes
	text string // what is wrong and what is allowed
}

func optionErrorf(flag, format string, args ...any) error {
	return &optionError{flag, fmt.Sprintf(format, args...)}
}

func (e *optionError) Error() string { return "--" + e.flag + ": " + e.text }

// Option returns the flag's name, so that the stint command can report the environment variable or config file line
// that set the value.
func (e *optionError) Option() string { return e.flag }
