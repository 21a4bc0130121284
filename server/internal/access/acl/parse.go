package acl

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/memlimit"
	"github.com/stint-dev/stint/server/resp"
)

// Size limits for a line of the ACL file. They matter because a follower sends the user's rules along with each
// script that it forwards.
const (
	maxLine = 64 << 10 // bytes
	maxName = 128      // bytes
)

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// parseFile parses an ACL file. Errors begin with the number of the line, and never quote what could be a password.
func (us *Users) parseFile(data []byte) (map[string]*User, error) {
	budget := memlimit.Budget{Room: memlimit.Serving}
	defer budget.Close()
	users, lines, n := map[string]*User{}, map[string]int{}, 0
	text := lineEnds.Replace(string(data))
	for line := range strings.SplitSeq(text, "\n") {
		n++
		line = strings.Trim(line, " \t")
		if line == "" || line[0] == '#' {
			continue
		}
		if !budget.Charge(int64(userBytes + len(us.catalog) + ruleBytes*strings.Count(line, " ") + 4*len(line))) {
			return nil, fmt.Errorf("%d: the file has %d bytes, and was not loaded: %w", n, len(data), budget.Err())
		}
		u, err := us.parseLine(line)
		if err != nil {
			if at, fence := input.FindFence([]byte(text)); at > 0 {
				return nil, fmt.Errorf("%d: %s", at, fence)
			}
			return nil, fmt.Errorf("%d: %w", n, err)
		}
		if first := lines[u.Name]; first != 0 {
			return nil, fmt.Errorf("%d: user %q is already defined on line %d", n, u.Name, first)
		}
		users[u.Name], lines[u.Name] = u, n
	}
	if len(users) == 0 {
		return nil, errors.New("1: there are no users: want lines like user app on >password ~api:* +@limiter +@connection -@admin")
	}
	return users, nil
}

func (us *Users) parseLine(line string) (*User, error) {
	if len(line) > maxLine {
		return nil, fmt.Errorf("the line is longer than %d bytes", maxLine)
	}
	if !utf8.ValidString(line) {
		return nil, errors.New("the line is not UTF-8: save the file as UTF-8")
	}
	for _, r := range line {
		if r != '\t' && !unicode.IsPrint(r) {
			return nil, fmt.Errorf("the line has the invisible character %U: remove it, or use #hash if it is part of a password", r)
		}
	}
	words := strings.Fields(line)
	if words[0] != "user" || len(words) < 2 {
		return nil, errors.New(`want "user", a name and rules, all on one line`)
	}
	if name := words[1]; len(name) > maxName || strings.ContainsAny(name[:1], "><~&%+#(") {
		return nil, fmt.Errorf(`want a name of at most %d bytes after "user"`, maxName)
	}
	u := us.newUser(words[1])
	for i, rule := range words[2:] {
		if err := u.applyRule(rule); err != nil {
			return nil, fmt.Errorf("word %d: %w", i+3, err)
		}
	}
	u.computeDerivedFields()
	return u, nil
}

// newUser returns a user that is off and may do nothing.
func (us *Users) newUser(name string) *User {
	return &User{Name: name, allowed: make([]bool, len(us.catalog)), users: us}
}

// synonyms maps keywords to the equivalent rules.
var synonyms = map[string]string{"allkeys": "~*", "allchannels": "&*", "allcommands": "+@all", "nocommands": "-@all"}

// applyRule adds one rule. Later rules override earlier ones.
func (u *User) applyRule(rule string) error {
	word := strings.ToLower(rule)
	if other := synonyms[word]; other != "" {
		rule, word = other, other
	}
	switch word {
	case "on", "off":
		u.on = word == "on"
	case "nopass", "resetpass":
		u.noPass, u.passwords = word == "nopass", nil
	case "resetkeys":
		u.keys, u.allKeys = nil, false
	case "resetchannels":
		u.channels, u.allChannels = nil, false
	case "reset":
		*u = *u.users.newUser(u.Name)
	case "sanitize-payload", "skip-sanitize-payload": // Redis writes these rules to its ACL files; they only affect RESTORE
		u.skipSanitize = word != "sanitize-payload"
	case "clearselectors":
	default:
		switch rule[0] {
		case '>', '<', '#', '!':
			return u.applyPasswordRule(rule[0], rule[1:])
		case '~', '%':
			return u.applyKeyRule(rule)
		case '&':
			return u.applyChannelRule(rule[1:])
		case '+', '-':
			return u.applyCommandRule(word)
		case '(':
			return errors.New("selectors are not supported: define a user for each set of rules")
		}
		return errors.New("unknown rule: want on, off, >password, #hash, nopass, ~keys, &channels, +command, -command, +@category or -@category")
	}
	return nil
}

func (u *User) applyPasswordRule(sign byte, text string) error {
	sum := sha256.Sum256([]byte(text))
	if sign == '#' || sign == '!' {
		raw, err := hex.DecodeString(text)
		if err != nil || len(raw) != len(sum) {
			return errors.New("want a SHA-256 hash of 64 hexadecimal digits; a comment needs a line of its own")
		}
		sum = digest(raw)
	}
	at := slices.Index(u.passwords, sum)
	switch add := sign == '>' || sign == '#'; {
	case add && sum == sha256.Sum256(nil):
		return errors.New("the password is empty, perhaps because of an unset variable: write nopass to allow login without a password")
	case add:
		u.noPass = false
		if at < 0 {
			u.passwords = append(u.passwords, sum)
		}
	case at < 0:
		return errors.New("the user has no such password to remove")
	default:
		u.passwords = slices.Delete(u.passwords, at, at+1)
	}
	return nil
}

var accessByPrefix = map[string]access{"": readWrite, "%R": read, "%W": write, "%RW": readWrite, "%WR": readWrite}

func (u *User) applyKeyRule(rule string) error {
	head, glob, found := strings.Cut(rule, "~")
	grant := accessByPrefix[strings.ToUpper(head)]
	switch {
	case !found || grant == 0 || glob == "" || len(glob) > input.MaxPattern:
		return fmt.Errorf("want ~pattern, %%R~pattern or %%W~pattern, with 1 to %d bytes", input.MaxPattern)
	case glob == "*" && head == "":
		u.keys, u.allKeys = []keyPattern{newKeyPattern(glob, readWrite)}, true
		return nil
	case u.allKeys:
		return errors.New("a key pattern after ~* or allkeys has no effect: remove one of them")
	}
	at := slices.IndexFunc(u.keys, func(p keyPattern) bool { return string(p.glob) == glob })
	if at < 0 {
		at, u.keys = len(u.keys), append(u.keys, newKeyPattern(glob, 0))
	}
	u.keys[at].grant |= grant
	if glob == "*" && u.keys[at].grant == readWrite {
		return u.applyKeyRule("~*")
	}
	return nil
}

func (u *User) applyChannelRule(glob string) error {
	switch {
	case glob == "" || len(glob) > input.MaxPattern:
		return fmt.Errorf("want &pattern, with 1 to %d bytes", input.MaxPattern)
	case glob == "*":
		u.channels, u.allChannels = []string{glob}, true
	case u.allChannels:
		return errors.New("a channel pattern after &* or allchannels has no effect: remove one of them")
	case !slices.Contains(u.channels, glob):
		u.channels = append(u.channels, glob)
	}
	return nil
}

var (
	errNoCommand = errors.New("stint has no such command")
	// looksLikeName matches rules that are safe to quote in an error. Anything else might be the tail of a password
	// that contains a space.
	looksLikeName = regexp.MustCompile(`^[+-]@?[a-z][a-z._-]{0,31}(\|[a-z0-9-]{1,31})?$`)
)

// applyCommandRule adds a rule such as +get, -config|set or +@read, which is in lower case.
func (u *User) applyCommandRule(rule string) error {
	allow, name := rule[0] == '+', rule[1:]
	shown := ""
	if looksLikeName.MatchString(rule) {
		shown = rule + ": "
	}
	covers := func(e *commandInfo) bool { return e.name == name || strings.HasPrefix(e.name, name+"|") }
	switch outer, _, isSub := strings.Cut(name, "|"); {
	case name == "@all":
		u.allCommands, u.rules = allow, nil
		covers = func(*commandInfo) bool { return true }
	case strings.HasPrefix(name, "@"):
		if !slices.Contains(categoryNames, name[1:]) {
			return errors.New(shown + "there is no such category: ACL CAT lists them")
		}
		covers = func(e *commandInfo) bool {
			return slices.Contains(e.categories, name) || (!allow && name == "@write" && e.deniedWithWrite)
		}
	case u.users.table.Named([]byte(name)) != nil:
	case isSub && u.users.table.Named([]byte(outer)) != nil && u.users.table.Named([]byte(outer)).Sub == nil:
		return errors.New(shown + "rules for a command's first argument are not supported")
	case resp.IsRedisCommand(name):
		// Accept Redis commands that stint lacks, so that a file written for Redis loads. Other unknown names are
		// rejected, because a typo could leave the intended command allowed.
	default:
		return fmt.Errorf("%s%w", shown, errNoCommand)
	}
	for i := range u.users.catalog {
		if covers(&u.users.catalog[i]) {
			u.allowed[i] = allow
		}
	}
	if name != "@all" {
		u.rules = append(slices.DeleteFunc(u.rules, func(r string) bool { return r[1:] == name || strings.HasPrefix(r[1:], name+"|") }), rule)
	}
	return nil
}

// Approximate memory use in bytes per user (excluding User.allowed) and per rule.
const (
	userBytes = 500
	ruleBytes = 64
)
