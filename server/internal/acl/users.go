package acl

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/stint-dev/stint/engine/store"
	"github.com/stint-dev/stint/server/command"
)

// Users are the users of one server. Set the exported fields before the first connection; then any goroutine may
// use it.
type Users struct {
	// Password is that of --requirepass. It governs the default user, unless the file defines that.
	Password Password
	// Reload reads the file again, for ACL LOAD; nil: there is no file.
	Reload func() error
	// Replaced, if not nil, is called after Use with the users from before.
	Replaced func(old *Set)

	Log Log

	table     *command.Table
	catalog   []commandInfo
	inspect   int32 // index of INSPECT
	usageScan int32 // and of USAGESCAN
	implicit  *User
	current   atomic.Pointer[Set]
	throttle  loginThrottle

	mu        sync.RWMutex
	forwarded map[[2]string]*User // by name and rights
}

// Password is a single password, or none.
type Password interface {
	Required() bool
	Check(plain []byte) bool
}

// New returns users without a file. Commands are checked by their index in t, or in an equal table. log may be nil.
func New(t *command.Table, log *slog.Logger) *Users {
	us := &Users{table: t, catalog: newCatalog(t), inspect: t.Named([]byte("inspect")).Index()}
	us.usageScan = t.Named([]byte("usagescan")).Index()
	us.Log.log = log
	us.implicit, _ = us.parseLine("user default on ~* &* +@all")
	us.implicit.implicit = true
	us.current.Store(&Set{implicit: us.implicit})
	return us
}

// Set is one state of the ACL file.
type Set struct {
	users    map[string]*User // nil: there is no file
	implicit *User
	digest   string
}

// Current returns the users in force. The pointer changes with each Use.
func (us *Users) Current() *Set { return us.current.Load() }

// Find returns the user with a name, or nil. The empty name is the default user.
func (s *Set) Find(name string) *User {
	if name == "" {
		name = Default
	}
	if u := s.users[name]; u != nil || name != Default {
		return u
	}
	return s.implicit
}

// Enabled returns the user of set with that name if it is on, or else nil.
func (us *Users) Enabled(set *Set, name string) *User {
	u := set.Find(name)
	if u == nil || !u.on || (u.implicit && set.FromFile() && !us.Password.Required()) {
		return nil
	}
	return u
}

// FromFile reports whether there is an ACL file.
func (s *Set) FromFile() bool { return s.users != nil }

// Open reports whether a new connection is the default user without a password. Unlike in Redis, it is not if the file
// has no line for that user: whoever defines users does not mean to leave full access open.
func (us *Users) Open() bool {
	s := us.Current()
	if u := s.users[Default]; u != nil {
		return u.on && u.noPass
	}
	return !s.FromFile() && !us.Password.Required()
}

// maxFile bounds the ACL file, bytes: about 30,000 users with hashes.
const maxFile = 4 << 20

// Read reads an ACL file, for Use. password says that the server has one from --requirepass.
func (us *Users) Read(path string, hasRequirePass bool) (*Set, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("the users cannot be read: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, fmt.Errorf("the users cannot be read: %w", err)
	}
	if len(data) > maxFile {
		return nil, fmt.Errorf("%s is larger than %d MiB: is it the right file?", path, maxFile>>20)
	}
	users, err := us.parseFile(data)
	if err != nil {
		return nil, fmt.Errorf("%s:%w", path, err)
	}
	if hasRequirePass && users[Default] != nil {
		return nil, fmt.Errorf("%s defines the user default, whose password is also set by --requirepass or --requirepass-file: remove one of them", path)
	}
	return &Set{users, us.implicit, digestOf(users)}, nil
}

// Use replaces the users.
func (us *Users) Use(set *Set) {
	if old := us.current.Swap(set); us.Replaced != nil {
		us.Replaced(old)
	}
}

// Len returns how many users the file has.
func (s *Set) Len() int { return len(s.users) }

// LoginError is an error of Login. Its text is the reply.
type LoginError string

func (e LoginError) Error() string { return string(e) }

// The errors of Login. Both begin with WRONGPASS, which clients answer by their failure mode.
const (
	ErrWrongPass LoginError = command.ErrWrongPass
	ErrGuessing  LoginError = "WRONGPASS too many failed logins for this user from this address, so the password was not checked: try again later"
)

// Login checks a password, and returns the user. After failures it waits: see throttle. source is the address that
// failures count against.
func (us *Users) Login(name, password []byte, source string, by Client) (*User, error) {
	var u *User
	err := us.throttle.attemptLogin(source, name, password, func() bool {
		u = us.Enabled(us.Current(), string(name))
		if u == us.implicit {
			return len(name) > 0 && us.Password.Check(password)
		}
		return cmp.Or(u, &User{}).acceptsPassword(password) && len(name) > 0 // as slow for a name that is not there
	})
	if err == nil {
		return u, nil
	}
	us.Log.recordAndWarn(&Denial{NoLogin, "AUTH", string(name[:min(len(name), maxName)])}, TopLevel, by, u != nil)
	return nil, err
}

// maxForwarded bounds the cache of Forwarded, in users.
const maxForwarded = 1024

// Forwarded returns the rights that another node has sent as User.String. So a request is checked by the file of the
// node that has authenticated the client, even if the leader has another one or none.
func (us *Users) Forwarded(name, rights string) (store.Rights, error) {
	us.mu.RLock()
	u := us.forwarded[[2]string{name, rights}]
	us.mu.RUnlock()
	if u != nil {
		return u, nil
	}
	u = us.newUser(name)
	for rule := range strings.FieldsSeq(rights) {
		// A newer node may name a command that this one lacks, and so cannot run.
		if err := u.applyRule(rule); err != nil && !errors.Is(err, errNoCommand) {
			return nil, err
		}
	}
	u.computeDerivedFields()
	us.mu.Lock()
	defer us.mu.Unlock()
	if us.forwarded == nil || len(us.forwarded) >= maxForwarded {
		us.forwarded = map[[2]string]*User{}
	}
	us.forwarded[[2]string{name, rights}] = u
	return u, nil
}
