// Package acl manages the users of a server and their permissions. It uses the syntax and the errors of Redis's
// access control lists. Users can be defined only in the ACL file.
//
// A session checks each command before it runs. Keys that are known only at run time, as in a script or SCAN, are
// checked during execution, against the permissions that are sent to the leader with the request.
package acl

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/input"
)

// Default is the name of the user for AUTH without a user name, and for connections that need no authentication.
const Default = "default"

// User is one line of the ACL file. It never changes once it is parsed.
type User struct {
	Name string

	on, noPass, skipSanitize bool
	passwords                []digest

	allCommands bool     // the command rules begin with +@all
	rules       []string // the command rules after +@all or -@all, for ACL LIST
	allowed     []bool   // indexed by command index
	keys        []keyPattern
	channels    []string

	allKeys, allChannels   bool
	readsAll, unrestricted bool
	rights                 string // the key, channel and command rules as text, returned by String
	implicit               bool   // the default user of --requirepass

	users *Users
}

type digest = [sha256.Size]byte

// access is a set of key permissions that a command requires or a pattern grants.
type access uint8

const (
	read access = 1 << iota
	write

	readWrite = read | write
)

type keyPattern struct {
	glob  []byte
	grant access

	// If simple is true, glob equals prefix + "*". Nearly all patterns have this form, which is much cheaper to
	// match.
	prefix string
	simple bool
}

func newKeyPattern(glob string, grant access) keyPattern {
	prefix, starred := strings.CutSuffix(glob, "*")
	return keyPattern{[]byte(glob), grant, prefix, starred && !strings.ContainsAny(prefix, `*?[\`)}
}

func (p *keyPattern) matches(key []byte) bool {
	if p.simple {
		n := len(p.prefix) // comparing the first byte avoids a function call for most mismatches
		return n == 0 || (len(key) >= n && key[0] == p.prefix[0] && string(key[:n]) == p.prefix)
	}
	return input.MatchGlob(p.glob, key)
}

// Rights returns u, or nil if u is unrestricted and so needs no permission checks.
func (u *User) Rights() *User {
	if u == nil || u.unrestricted {
		return nil
	}
	return u
}

// RightsOf returns the user whose permissions are attached to a request, or nil if none are attached.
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

// canAccessKey reports whether the user has the needed access to key. As in Redis, a single pattern must grant all
// the needed permissions.
func (u *User) canAccessKey(key []byte, need access) bool {
	for i := range u.keys {
		if p := &u.keys[i]; p.grant&need == need && p.matches(key) {
			return true
		}
	}
	return false
}

// canAccessPrefix reports whether the user has the needed access to every key that begins with prefix. This
// requires a pattern that matches the prefix and ends in a wildcard "*".
func (u *User) canAccessPrefix(prefix []byte, need access) bool {
	longer := append(slices.Clip(prefix), 0, 0) // matching a longer key rules out a "*" that is escaped or in a character class
	return slices.ContainsFunc(u.keys, func(p keyPattern) bool {
		return p.grant&need == need && strings.HasSuffix(string(p.glob), "*") && input.MatchGlob(p.glob, prefix) && input.MatchGlob(p.glob, longer)
	})
}

// ReadsAll reports whether the user can read every key.
func (u *User) ReadsAll() bool { return u.readsAll }

// NoPass reports whether the file accepts any password for the user.
func (u *User) NoPass() bool { return u.noPass }

func (u *User) canAccessChannel(channel []byte) bool {
	return slices.ContainsFunc(u.channels, func(p string) bool { return input.MatchGlob([]byte(p), channel) })
}

// acceptsPassword reports whether the user is enabled and password is valid. It compares all of the user's
// passwords, so that timing does not reveal which one matched.
func (u *User) acceptsPassword(password []byte) bool {
	sum, found := sha256.Sum256(password), 0
	for i := range u.passwords {
		found |= subtle.ConstantTimeCompare(sum[:], u.passwords[i][:])
	}
	return u.on && (u.noPass || found == 1)
}

// Succeeds reports whether a connection may stay logged in after an ACL reload has replaced its user, old, with u.
// The receiver is nil if the user was removed. For a subscribed connection, the result is also false if the user
// has lost a channel pattern.
func (u *User) Succeeds(old *User, subscribed bool) bool {
	if u == nil || !u.on || u.implicit != old.implicit {
		return false
	}
	return !subscribed || u.allChannels || !slices.ContainsFunc(old.channels, func(p string) bool { return !slices.Contains(u.channels, p) })
}

// computeDerivedFields sets readsAll, unrestricted and rights, once all rules have been applied.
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

// aclFileLine formats the user as a line of an ACL file, for ACL LIST.
func (u *User) aclFileLine() string {
	words := append([]string{"user", u.Name}, u.flags()...)
	for _, h := range u.passwordHashes() {
		words = append(words, "#"+h)
	}
	return strings.Join(append(words, u.rights), " ")
}
