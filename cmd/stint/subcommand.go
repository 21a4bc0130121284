package main

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// subcommand is a command such as status, which the first word of the command line selects.
type subcommand struct {
	name, help string
	fields     any // pointer to a struct with the options: see option. If it has a method Validate, that checks them
	run        func(*process) (code int, err error)

	options, args []*option
}

func newSubcommand(name, help string, fields any, run func(*process) (code int, err error)) *subcommand {
	c := &subcommand{name: name, help: help, fields: fields, run: run}
	c.options, c.args = optionsOf(reflect.ValueOf(fields).Elem())
	return c
}

// option returns the option with a name or alias, or nil.
func (c *subcommand) option(name string) *option {
	i := slices.IndexFunc(c.options, func(o *option) bool { return name != "" && (o.name == name || o.tag.Get("aliases") == name) })
	if i < 0 {
		return nil
	}
	return c.options[i]
}

// These requests count, whatever else the command line contains.
var (
	errHelp    = errors.New("--help")
	errVersion = errors.New("--version")
)

// read reads the words of a command line. Its error is for people.
func (c *subcommand) read(line []string) error {
	var words []string // arguments
	for i := 0; i < len(line); i++ {
		flag, text, with := strings.Cut(line[i], "=")
		switch {
		case flag == "--help" || flag == "-h":
			return errHelp
		case flag == "--version" || flag == "-v":
			return errVersion
		case flag == "--":
			return c.take(append(words, line[i+1:]...), line)
		case !strings.HasPrefix(flag, "-"):
			if len(c.args) > 0 && c.args[0].isList() && !c.args[0].has("mixed") { // the rest belongs to the argument, even if it looks like an option
				return c.take(line[i:], line)
			}
			words = append(words, line[i])
			continue
		}
		name, long := strings.CutPrefix(flag, "--")
		o := c.option(name)
		switch {
		case o == nil || !long:
			return c.unknown(line, "unknown option "+flag+c.like(name))
		case with:
		case o.isBool():
			text = "true"
		case i+1 == len(line) || looksLikeFlag(line[i+1]):
			return &optionError{name, "a value is missing after it"}
		default:
			i++
			text = line[i]
		}
		o.set(text, "")
		o.typed = name
	}
	return c.take(words, line)
}

// looksLikeFlag reports whether a word must be an option. -5 can be a value, and decode checks whether it is allowed.
func looksLikeFlag(word string) bool {
	return len(word) > 1 && word[0] == '-' && (word[1] < '0' || word[1] > '9')
}

// take sets the arguments.
func (c *subcommand) take(words, line []string) error {
	for _, arg := range c.args {
		switch {
		case arg.isList():
			arg.texts, words = words, nil
		case len(words) > 0:
			arg.texts, words = words[:1], words[1:]
		case !arg.has("optional"):
			return fmt.Errorf("%s wants a %s: stint %s %s", c.name, strings.ToUpper(arg.name), c.name, arg.tag.Get("example"))
		}
	}
	switch {
	case len(words) == 0:
		return nil
	case c.name == "serve" && find(subcommands(), words[0]) != nil:
		return c.unknown(line, "unexpected argument "+words[0]+": a command stands before its options")
	case c.name == "serve" && words[0] == line[0]:
		return c.unknown(line, fmt.Sprintf("there is no command %q%s", words[0], likeCommand(words[0])))
	}
	return c.unknown(line, "unexpected argument "+words[0])
}

// unknown returns the error for an unknown word. If the line contains a password, the error does not show the word,
// because it may be a part of that, and logs often keep stderr.
func (c *subcommand) unknown(line []string, text string) error {
	help := "; stint help " + c.name + " shows what there is"
	if c.name == "serve" && !strings.HasPrefix(line[0], "-") {
		help = "; stint --help shows what there is"
	}
	if slices.ContainsFunc(line, mentionsPassword) {
		return errors.New("an argument is unknown, and not shown as it may belong to the password: put a password into quotes, or into a file for --requirepass-file" + help)
	}
	return errors.New(text + help)
}

// mentionsPassword reports whether text contains the name of an option for the password.
func mentionsPassword(text string) bool {
	return strings.Contains(strings.ToLower(text), "requirepass")
}

// like suggests an option with a similar name, if there is one.
func (c *subcommand) like(name string) string {
	for _, o := range c.options {
		if len(name) > 2 && distance(name, o.name) <= 2 {
			return fmt.Sprintf(", did you mean %q?", "--"+o.name)
		}
	}
	return ""
}

// likeCommand suggests a command with a similar name, or to send a command of the server, if there is one.
func likeCommand(name string) string {
	if commands.Called([][]byte{[]byte(name)}) != nil {
		return fmt.Sprintf(", did you mean %q?", "stint call "+name)
	}
	for _, c := range subcommands() {
		if len(name) > 1 && distance(name, c.name) <= len(c.name)/3 {
			return fmt.Sprintf(", did you mean %q?", c.name)
		}
	}
	return ""
}

// distance returns how many letters must be changed, added or removed to turn a into b.
func distance(a, b string) int {
	row := make([]int, len(b)+1) // from the beginning of a, to each beginning of b
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		before := row[0]
		row[0]++
		for j := range len(b) {
			change := before
			if a[i] != b[j] {
				change++
			}
			before = row[j+1]
			row[j+1] = min(change, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}

// fill sets options that are not on the command line, from the environment or else from the file of --config. Then it
// sets the fields and checks them.
func (c *subcommand) fill(p *process) error {
	for _, o := range c.options {
		// An empty variable counts as unset, because container tools can often only empty a variable.
		if text, _ := p.lookup(envName(o.name)); !o.given && text != "" {
			o.set(text, "environment variable "+envName(o.name))
		}
	}
	if err := c.fillFromFile(); err != nil {
		return err
	}
	for _, o := range slices.Concat(c.options, c.args) {
		if err := o.decode(); err != nil {
			return &optionError{o.name, err.Error()}
		}
	}
	if v, ok := c.fields.(interface{ Validate() error }); ok {
		return v.Validate()
	}
	return nil
}

// fillFromFile reads the file of --config if it may have an option that is still unset. Mistakes in other options do
// not matter to a tool.
func (c *subcommand) fillFromFile() error {
	config, keys := c.option("config"), serverOptions()
	wanted := func(o *option) bool { return !o.given && o != config && keys[o.name] }
	if config == nil || config.has("unread") || !config.given || config.texts[0] == "" || !slices.ContainsFunc(c.options, wanted) {
		return nil
	}
	path := config.texts[0]
	file, err := readConfigFile(path, keys)
	if err != nil {
		return err
	}
	for _, o := range c.options {
		v, there := file[o.name]
		if !there || !wanted(o) {
			continue
		}
		o.texts, o.given, o.from = v.values, true, fmt.Sprintf("%s, line %d", path, v.line)
		if v.list && !o.isList() {
			return &optionError{o.name, "a single value is wanted, not a list"}
		}
	}
	return nil
}

// explain names the option in an error as the user has typed it. If its value is not from the command line, explain adds
// where it comes from.
func (c *subcommand) explain(err error) error {
	var wrong *optionError
	if errors.As(err, &wrong) {
		switch o := c.option(wrong.flag); {
		case o == nil:
		case o.from != "":
			return fmt.Errorf("%w (from %s)", err, o.from)
		case o.typed != "":
			wrong.flag = o.typed
		}
	}
	return err
}
