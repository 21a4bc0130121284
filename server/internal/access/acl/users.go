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
	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/command"
)

// Users holds the users of one server. Set the exported fields before the first connection. After that, it is safe
// for concurrent use.
type Users struct {
	// Password is the --requirepass password. It applies to the default user, unless the ACL file defines that
	// user.
	Password Password
	// Reload reads the file again, for ACL LOAD; nil: there is no file.
	Reload func() error
	// Replaced, if not nil, is called by Use with the previous set of users.
	Replaced func(old *Set)

	Log        Log
	Rejections Rejections // for stint status

	table     *command.Table
	catalog   []commandInfo
	inspect   int32 // command index of INSPECT
	usageScan int32 // command index of USAGESCAN
	implicit  *User
	current   atomic.Pointer[Set]
	throttle  loginThrottle

	mu        sync.RWMutex
	forwarded map[[2]string]*User // cache for Forwarded, keyed by user name and rules
}

// Password is a single password, or none.
type Password interface {
	Required() bool
	Check(plain []byte) bool
}

// New returns a Users with only the default user and no ACL file. Commands are identified by their index, so they
// must come from t or an identical table. log may be nil.
func New(t *command.Table, log *slog.Logger) *Users {
	us := &Users{table: t, catalog: newCatalog(t), inspect: t.Named([]byte("inspect")).Index()}
	us.usageScan = t.Named([]byte("usagescan")).Index()
	us.Log.log = log
	us.implicit, _ = us.parseLine("user default on ~* &* +@all")
	us.implicit.implicit = true
	us.current.Store(&Set{implicit: us.implicit})
	return us
}

// Set holds the users from one version of the ACL file.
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

// Enabled returns the named user in set, or nil if the user is missing or disabled.
func (us *Users) Enabled(set *Set, name string) *User {
	u := set.Find(name)
	if u == nil || !u.on || (u.implicit && set.FromFile() && !us.Password.Required()) {
		return nil
	}
	return u
}

// FromFile reports whether there is an ACL file.
func (s *Set) FromFile() bool { return s.users != nil }

// Open reports whether new connections are logged in as the default user without a password. Unlike in Redis, they
// are not if an ACL file omits the default user: an operator who defines users does not intend to leave full access
// open.
func (us *Users) Open() bool {
	s := us.Current()
	if u := s.users[Default]; u != nil {
		return u.on && u.noPass
	}
	return !s.FromFile() && !us.Password.Required()
}

// maxFile is the maximum size of the ACL file in bytes, enough for about 30,000 users with hashed passwords.
const maxFile = 4 << 20

// Read parses an ACL file into a Set that can be passed to Use. hasRequirePass is true if --requirepass is set.
func (us *Users) Read(path string, hasRequirePass bool) (*Set, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, fmt.Errorf("the ACL file cannot be read: %w", err)
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err != nil {
		return nil, fmt.Errorf("the ACL file cannot be read: %w", err)
	}
	if len(data) > maxFile {
		return nil, fmt.Errorf("%s is larger than %d MiB: is it the right file?", path, maxFile>>20)
	}
	text, err := input.Text(path, data)
	if err != nil {
		return nil, err
	}
	users, err := us.parseFile(text)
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

// The errors returned by Login. Both begin with WRONGPASS, which makes clients apply their failure mode.
const (
	ErrWrongPass LoginError = command.ErrWrongPass
	ErrGuessing  LoginError = "WRONGPASS too many failed logins for this user from this address, so the password was not checked: try again later"
)

// Login checks a password, and returns the user. After repeated failures it is delayed: see loginThrottle. source
// is the address that failures count against.
func (us *Users) Login(name, password []byte, source string, by Client) (*User, error) {
	var u *User
	err := us.throttle.attemptLogin(source, name, password, func() bool {
		u = us.Enabled(us.Current(), string(name))
		if u == us.implicit {
			return len(name) > 0 && us.Password.Check(password)
		}
		return cmp.Or(u, &User{}).acceptsPassword(password) && len(name) > 0 // hash the password even for an unknown user, to equalize timing
	})
	if err == nil {
		return u, nil
	}
	login := store.Login{Kind: store.LoginOfUnknownUser}
	if configured := us.Current().Find(string(name)); configured != nil {
		login = store.Login{Kind: store.LoginOfUser, User: configured.Name}
	}
	us.Rejections.Add(login)
	us.Log.recordAndWarn(&Denial{NoLogin, "AUTH", string(name[:min(len(name), maxName)])}, TopLevel, by, u != nil)
	return nil, err
}

// maxForwarded is the maximum number of users that Forwarded caches.
const maxForwarded = 1024

// Forwarded parses permissions that another node sent in the format of User.String. A request is thus checked
// against the ACL file of the node that authenticated the client, even if the leader has a different file or none.
func (us *Users) Forwarded(name, rights string) (store.Rights, error) {
	us.mu.RLock()
	u := us.forwarded[[2]string{name, rights}]
	us.mu.RUnlock()
	if u != nil {
		return u, nil
	}
	u = us.newUser(name)
	for rule := range strings.FieldsSeq(rights) {
		// Ignore unknown commands in the rules from a newer node: this node cannot run them anyway.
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
