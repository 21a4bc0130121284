// Package acl has the users of a server and their permissions, in the syntax and with the errors of Redis's access
// control lists. The ACL file is their only source.
//
// A session checks each command before it runs. What a command finds out only while it runs, such as the keys of a
// script or of SCAN, is checked there, by the rights that travel with the request to the leader.
package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
)

// Default is the user of AUTH with a password alone, and of connections that need none.
const Default = "default"

// User is one line of the ACL file. It never changes once it is parsed.
type User struct {
	Name string

	on, noPass, skipSanitize bool
	passwords                []digest

	allCommands bool     // the command rules begin with +@all
	rules       []string // the command rules after that, for ACL LIST
	allowed     []bool   // by the index of a command
	keys        []keyPattern
	channels    []string

	allKeys, allChannels   bool
	readsAll, unrestricted bool
	rights                 string // see String
	implicit               bool   // the default user of --requirepass

	users *Users
}

type digest = [sha256.Size]byte

// access is what a command needs of a key, or what a pattern grants.
type access uint8

const (
	read access = 1 << iota
	write

	readWrite = read | write
)

type keyPattern struct {
	glob  []byte
	grant access

	// Nearly all patterns are a prefix and a star, which is much cheaper to compare.
	prefix string
	simple bool
}

func newKeyPattern(glob string, grant access) keyPattern {
	prefix, starred := strings.CutSuffix(glob, "*")
	return keyPattern{[]byte(glob), grant, prefix, starred && !strings.ContainsAny(prefix, `*?[\`)}
}

func (p *keyPattern) matches(key []byte) bool {
	if p.simple {
		n := len(p.prefix) // the first byte saves a call for most patterns that do not match
		return n == 0 || (len(key) >= n && key[0] == p.prefix[0] && string(key[:n]) == p.prefix)
	}
	return command.Match(p.glob, key)
}

// Rights returns the user, or nil if it may do everything and needs no checks.
func (u *User) Rights() *User {
	if u == nil || u.unrestricted {
		return nil
	}
	return u
}

// RightsOf returns the rights of a request's caller, or nil if it may do everything.
func RightsOf(c *store.Caller) *User {
	if c == nil || c.Rights == nil {
		return nil
	}
	return c.Rights.(*User)
}

// String returns the rules for keys, channels and commands, without passwords.
func (u *User) String() string { return u.rights }

// MayRead implements store.Rights.
func (u *User) MayRead(key []byte) bool { return u.canAccessKey(key, read) }

// MayWrite implements store.Rights.
func (u *User) MayWrite(key []byte) bool { return u.canAccessKey(key, write) }

// canAccessKey reports whether a single pattern grants all that is needed, as in Redis.
func (u *User) canAccessKey(key []byte, need access) bool {
	for i := range u.keys {
		if p := &u.keys[i]; p.grant&need == need && p.matches(key) {
			return true
		}
	}
	return false
}

// canAccessPrefix reports whether a pattern grants every key that begins with prefix: it matches the prefix, and ends in a star.
func (u *User) canAccessPrefix(prefix []byte, need access) bool {
	longer := append(slices.Clip(prefix), 0, 0) // so that an escaped star, or one in a class, does not count
	return slices.ContainsFunc(u.keys, func(p keyPattern) bool {
		return p.grant&need == need && strings.HasSuffix(string(p.glob), "*") && command.Match(p.glob, prefix) && command.Match(p.glob, longer)
	})
}

// ReadsAll reports whether the user can read every key.
func (u *User) ReadsAll() bool { return u.readsAll }

// NoPass reports whether the file accepts any password for the user.
func (u *User) NoPass() bool { return u.noPass }

func (u *User) canAccessChannel(channel []byte) bool {
	return slices.ContainsFunc(u.channels, func(p string) bool { return command.Match([]byte(p), channel) })
}

// acceptsPassword compares with every password, so that the time does not tell which one is right.
func (u *User) acceptsPassword(password []byte) bool {
	sum, found := sha256.Sum256(password), 0
	for i := range u.passwords {
		found |= subtle.ConstantTimeCompare(sum[:], u.passwords[i][:])
	}
	return u.on && (u.noPass || found == 1)
}

// Succeeds reports whether a connection of old may go on as u, which is nil if the user is gone. A subscriber may
// not if it has lost a channel pattern.
func (u *User) Succeeds(old *User, subscribed bool) bool {
	if u == nil || !u.on || u.implicit != old.implicit {
		return false
	}
	return !subscribed || u.allChannels || !slices.ContainsFunc(old.channels, func(p string) bool { return !slices.Contains(u.channels, p) })
}

// computeDerivedFields derives what checks need from the rules.
func (u *User) computeDerivedFields() {
	u.readsAll = u.canAccessPrefix(nil, read)
	u.unrestricted = u.allKeys && u.allChannels && !slices.Contains(u.allowed, false)
	channels := u.channelRules()
	if !u.allChannels {
		channels = "resetchannels " + channels
	}
	u.rights = strings.Join(strings.Fields(u.keyRules()+" "+channels+" "+u.commandRules()), " ")
}

func (u *User) flags() []string {
	flags := []string{"off"}
	if u.on {
		flags[0] = "on"
	}
	if u.noPass {
		flags = append(flags, "nopass")
	}
	if u.skipSanitize {
		return append(flags, "skip-sanitize-payload")
	}
	return append(flags, "sanitize-payload")
}

func (u *User) passwordHashes() (all []string) {
	for _, d := range u.passwords {
		all = append(all, hex.EncodeToString(d[:]))
	}
	return all
}

func (u *User) keyRules() string {
	var all []string
	for _, p := range u.keys {
		all = append(all, [...]string{read: "%R~", write: "%W~", readWrite: "~"}[p.grant]+string(p.glob))
	}
	return strings.Join(all, " ")
}

func (u *User) channelRules() string {
	if len(u.channels) == 0 {
		return ""
	}
	return "&" + strings.Join(u.channels, " &")
}

func (u *User) commandRules() string {
	first := "-@all"
	if u.allCommands {
		first = "+@all"
	}
	return strings.Join(append([]string{first}, u.rules...), " ")
}

// aclFileLine returns the user as ACL LIST shows it, which the file accepts.
func (u *User) aclFileLine() string {
	words := append([]string{"user", u.Name}, u.flags()...)
	for _, h := range u.passwordHashes() {
		words = append(words, "#"+h)
	}
	return strings.Join(append(words, u.rights), " ")
}
