package cli

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Command is a command such as status, which the first word of the command line selects.
type Command struct {
	Name    string
	Options []*Option

	help    string
	fields  any
	args    []*Option
	run     func(*Process) (code int, err error)
	program *Program
}

// New creates a command. fields points to a struct that declares the options: see Option. If the struct has a
// Validate method, it is called after parsing. If it has a Help method, the result is added to the command's help.
// A FailureCode method may replace the exit code of a failure.
func New(name, help string, fields any, run func(*Process) (code int, err error)) *Command {
	options, args := collectOptions(reflect.ValueOf(fields).Elem(), "")
	return &Command{Name: name, Options: sortByGroup(options), help: help, fields: fields, args: args, run: run}
}

// Parse sets and checks the fields without running the command. p.Args are the arguments after the command's name.
func (c *Command) Parse(p *Process) error {
	if err := c.parseCommandLine(p.Args); err != nil {
		return err
	}
	return c.Explain(c.resolveOptions(p))
}

// Inherit fills a second options struct from the environment and the command's --config file. A command calls it
// only when it needs those fields, so that an invalid value does not fail the command at other times.
func (c *Command) Inherit(p *Process, fields any) error {
	more := New(c.Name, "", fields, nil)
	config := *c.findOption("config")
	config.Tag = "" // drop the "unread" tag, so that the file is read
	more.Options, more.program = append(more.Options, &config), c.program
	return more.Explain(more.resolveOptions(p))
}

// Given reports whether the command line, the environment or the config file has set an option.
func (c *Command) Given(name string) bool {
	o := c.findOption(name)
	return o != nil && o.isGiven()
}

// Typed returns command-line arguments that reproduce the option's value. It returns nil if the option was not set
// on the command line, or is a switch that was set to false.
func (c *Command) Typed(name string) []string {
	switch o := c.findOption(name); {
	case o == nil, o.source != fromCommandLine, o.IsSwitch() && !o.value.Bool():
		return nil
	case o.IsSwitch():
		return []string{"--" + name}
	default:
		return []string{"--" + name, strings.Join(o.texts, ",")}
	}
}

// findOption returns the option with a name or alias, or nil.
func (c *Command) findOption(name string) *Option {
	i := slices.IndexFunc(c.Options, func(o *Option) bool { return name != "" && (o.Name == name || o.Tag.Get("aliases") == name) })
	if i < 0 {
		return nil
	}
	return c.Options[i]
}

// parseCommandLine returns these errors when it reaches --help or --version, and ignores the rest of the line.
var (
	errHelp    = errors.New("--help")
	errVersion = errors.New("--version")
)

// parseCommandLine records the options and positional arguments in line. Its errors are meant for the user.
func (c *Command) parseCommandLine(line []string) error {
	var args []string // positional arguments
	for i := 0; i < len(line); i++ {
		flag, text, hasValue := strings.Cut(line[i], "=")
		switch {
		case flag == "--help" || flag == "-h":
			return errHelp
		case flag == "--version" || flag == "-v":
			return errVersion
		case flag == "--":
			return c.setPositionalArgs(append(args, line[i+1:]...), line)
		case !looksLikeFlag(line[i]) && len(args) < len(c.args) && c.args[len(args)].hasTag("signed"):
			args = append(args, line[i])
			continue
		case !strings.HasPrefix(flag, "-"), line[i] == "-" && len(c.args) > 0 && c.args[len(c.args)-1].hasTag("stdin"):
			if len(c.args) > 0 && c.args[0].isList() && !c.args[0].hasTag("mixed") {
				return c.setVerbatimArgs(line[i:], line)
			}
			args = append(args, line[i])
			continue
		}
		name, long := strings.CutPrefix(flag, "--")
		o := c.findOption(name)
		switch {
		case o == nil || !long:
			return c.unknownArgError(line, "unknown option "+flag+c.suggestOption(name))
		case hasValue:
		case o.IsSwitch():
			text = "true"
		case i+1 == len(line) || looksLikeFlag(line[i+1]):
			return &optionError{name, "a value is missing"}
		default:
			i++
			text = line[i]
		}
		o.set(text, fromCommandLine, "")
		o.typed = name
	}
	return c.setPositionalArgs(args, line)
}

// setVerbatimArgs assigns the rest of the line to a list argument, including values like -1 and --x.
//
// If a value looks like one of the command's own options, it is rejected unless -- precedes it. A -- with no option
// after it is an ordinary argument.
//
// Guessing would be unsafe either way. Treating a misplaced --addr as an argument would send a DEL to the wrong
// server. Treating such values as options would let an untrusted key in a script select the server, or use --help
// to turn a denial into exit code 0.
func (c *Command) setVerbatimArgs(args, line []string) error {
	escape := -1
	for i, word := range args {
		mistake := c.describeMisplacedOption(word)
		switch {
		case word == "--":
			escape = i
		case mistake == "":
		case escape >= 0:
			return c.setPositionalArgs(slices.Concat(args[:escape], args[escape+1:]), line)
		default:
			return fmt.Errorf("%s, so nothing was sent: put it right after \"stint %s\", or write -- before it if it is an argument", mistake, c.Name)
		}
	}
	return c.setPositionalArgs(args, line)
}

// describeMisplacedOption says which option a positional argument equals or resembles. It returns "" for an
// ordinary argument.
func (c *Command) describeMisplacedOption(word string) string {
	flag, _, _ := strings.Cut(word, "=") // keep the value out of the message, because it may be a password
	if !looksLikeFlag(flag) {
		return ""
	}
	name, long := strings.CutPrefix(flag[1:], "-")
	builtIn := slices.Contains([]string{"--help", "-h", "--version", "-v"}, word)
	if builtIn || (long && c.findOption(name) != nil) {
		return flag + " is an option of stint"
	}
	typos := maxTypos
	if !long {
		typos = 1 // with two typos, data such as -set and -del would resemble --user and --db
	}
	for _, o := range c.Options {
		nearMiss := o.hasTag("target") && isWithinTypos(strings.ToLower(name), o.Name, typos)
		if nearMiss || o == c.findOption(name) {
			return fmt.Sprintf("%s looks like the option --%s of stint", flag, o.Name)
		}
	}
	return ""
}

// looksLikeFlag reports whether word begins with a dash that is followed by a non-digit. A negative number such as
// -5 counts as a value, which decodeIntoField validates later.
func looksLikeFlag(word string) bool {
	return len(word) > 1 && word[0] == '-' && (word[1] < '0' || word[1] > '9')
}

func (c *Command) setPositionalArgs(args, line []string) error {
	for _, arg := range c.args {
		switch {
		case arg.isList():
			arg.texts, args = args, nil
		case len(args) > 0:
			arg.texts, args = args[:1], args[1:]
		case !arg.hasTag("optional"):
			return fmt.Errorf("%s wants %s %s: stint %s %s", c.Name, indefiniteArticle(arg.Name), strings.ToUpper(arg.Name), c.Name, arg.Tag.Get("example"))
		}
	}
	switch {
	case len(args) == 0:
		return nil
	case c.Name == "serve" && c.program.findCommand(args[0]) != nil:
		return c.unknownArgError(line, "unexpected argument "+args[0]+": the command must come before its options")
	case c.Name == "serve" && args[0] == line[0]:
		return c.unknownArgError(line, fmt.Sprintf("there is no command %q%s", args[0], c.program.suggestCommand(args[0])))
	}
	return c.unknownArgError(line, "unexpected argument "+args[0])
}

func indefiniteArticle(noun string) string {
	if strings.ContainsAny(noun[:1], "aeio") {
		return "an"
	}
	return "a"
}

// unknownArgError returns the error for an unknown option or argument. If the line contains a password, the error
// omits the argument, which may be part of the password: stderr often ends up in logs.
func (c *Command) unknownArgError(line []string, text string) error {
	help := "; see stint help " + c.Name
	if c.Name == "serve" && !strings.HasPrefix(line[0], "-") {
		help = "; see stint --help"
	}
	if slices.ContainsFunc(line, mentionsPassword) {
		return errors.New("unknown argument (not shown as it may belong to the password): quote the password, or use --requirepass-file" + help)
	}
	return errors.New(text + help)
}

// mentionsPassword reports whether text contains the name of a password option, or a URL with credentials.
func mentionsPassword(text string) bool {
	return strings.Contains(strings.ToLower(text), "requirepass") || (strings.Contains(text, "source-password") && !strings.Contains(text, "source-password-file")) ||
		(strings.Contains(text, "://") && strings.Contains(text, "@"))
}

// suggestOption suggests an option with a similar name, if there is one.
func (c *Command) suggestOption(name string) string {
	for _, o := range c.Options {
		if isWithinTypos(name, o.Name, maxTypos) {
			return fmt.Sprintf(", did you mean %q?", "--"+o.Name)
		}
	}
	return ""
}

// maxTypos is the edit distance up to which a word is taken for a mistyped option.
const maxTypos = 2

// isWithinTypos reports whether the edit distance from typed to name is at most typos. A word of one or two bytes
// must match exactly.
func isWithinTypos(typed, name string, typos int) bool {
	return typed == name || (len(typed) > 2 && editDistance(typed, name) <= typos)
}

// suggestCommand returns a "did you mean" hint, or "". It suggests `stint call` if name is a server command, and
// otherwise a subcommand with a similar name.
func (g *Program) suggestCommand(name string) string {
	if g.Callable(name) {
		return fmt.Sprintf(", did you mean %q?", "stint call "+name)
	}
	for _, c := range g.Commands {
		if len(name) > 1 && editDistance(name, c.Name) <= len(c.Name)/3 {
			return fmt.Sprintf(", did you mean %q?", c.Name)
		}
	}
	return ""
}

// editDistance returns how many letters must be changed, added or removed to turn a into b.
func editDistance(a, b string) int {
	row := make([]int, len(b)+1) // row[j] is the distance from the current prefix of a to b[:j]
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

// resolveOptions fills in the options that are missing from the command line. It tries the environment first, then
// the --config file. Finally it decodes all values into the fields and validates them.
func (c *Command) resolveOptions(p *Process) error {
	for _, o := range c.Options {
		o.applyEnvironment(p)
	}
	if err := c.applyConfigFile(); err != nil {
		return err
	}
	c.dropWeakerRivals()
	for _, o := range slices.Concat(c.Options, c.args) {
		if err := o.decodeIntoField(); err != nil {
			return &optionError{o.Name, err.Error()}
		}
	}
	if v, ok := c.fields.(interface{ Validate() error }); ok {
		return v.Validate()
	}
	return nil
}

// dropWeakerRivals unsets each option whose rival comes from a stronger source. Rivals from the same source are left
// for Validate to reject.
func (c *Command) dropWeakerRivals() {
	for _, o := range c.Options {
		rival := c.findOption(o.Tag.Get("rival"))
		if rival != nil && o.source < rival.source {
			o.texts, o.source, o.from = nil, fromDefault, ""
		}
	}
}

// applyConfigFile sets the remaining options from the --config file. The file is read only if it could set one of
// them. The syntax and keys of the whole file are checked, but the values of options that this command lacks are
// not decoded.
func (c *Command) applyConfigFile() error {
	config, keys := c.findOption("config"), c.program.ConfigKeys()
	wanted := func(o *Option) bool { return !o.isGiven() && o != config && keys[o.Name] }
	if config == nil || config.hasTag("unread") || !config.isGiven() || config.texts[0] == "" || !slices.ContainsFunc(c.Options, wanted) {
		return nil
	}
	path := config.texts[0]
	file, err := readConfigFile(path, keys)
	if err != nil {
		return err
	}
	for _, o := range c.Options {
		v, there := file[o.Name]
		if !there || !wanted(o) {
			continue
		}
		o.texts, o.source, o.from = v.values, fromConfigFile, fmt.Sprintf("%s, line %d", path, v.line)
		if v.list && !o.isList() {
			return &optionError{o.Name, "want a single value, not a list"}
		}
	}
	return nil
}

// Explain rewrites an OptionError to use the option name or alias that the user typed. If the value came from the
// environment or the config file, Explain appends that source.
func (c *Command) Explain(err error) error {
	if wrong, ok := errors.AsType[OptionError](err); ok {
		switch o := c.findOption(wrong.Option()); {
		case o == nil:
		case o.from != "":
			return fmt.Errorf("%w (from %s)", err, o.from)
		case o.typed != "" && o.typed != o.Name:
			return errors.New(strings.Replace(err.Error(), "--"+o.Name, "--"+o.typed, 1))
		}
	}
	return err
}
