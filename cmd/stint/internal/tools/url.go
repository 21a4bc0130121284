package tools

import (
	"cmp"
	"errors"
	"net"
	"net/url"
	"strconv"
	"strings"
)

// errURL never quotes the URL, which may contain a password.
var errURL = errors.New("the URL is not redis://[[user]:password@]host[:port][/database], or the same with rediss://; " +
	"percent-encode special characters of the password, such as , / ? # and %")

// expandURLIntoOptions splits a URL in the first address into the address, user, password and database options.
// Explicit options take precedence over the URL, except as in dropUntypedLogin. Its login and database apply to the other addresses too.
func (r *Remote) expandURLIntoOptions() error {
	if !strings.Contains(r.Addr[0], "://") {
		return nil
	}
	if _, query, has := strings.Cut(strings.Join(r.Addr, ","), "?"); has && !strings.Contains(query, "@") {
		return errors.New("the URL has parameters: remove the ? and what follows it, and give options such as --db and --insecure")
	}
	u, err := url.Parse(r.Addr[0])
	if err != nil || (u.Scheme != "redis" && u.Scheme != "rediss") || u.Hostname() == "" || strings.ContainsAny(r.Addr[0], "?#") ||
		strings.Contains(strings.Join(r.Addr[1:], ""), "@") { // the flag parser split the URL at a comma in the password
		return errURL
	}
	db, err := strconv.ParseUint(cmp.Or(strings.TrimPrefix(u.Path, "/"), "0"), 10, 31)
	if err != nil {
		return errURL
	}
	addr := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "6379")) // the default port of redis:// URLs, as in every Redis client
	if u.Scheme == "rediss" {
		addr = tlsPrefix + addr
	}
	r.Addr = append([]string{addr}, r.Addr[1:]...)
	password, both := u.User.Password()
	user := u.User.Username()
	if !both { // as in redis-cli, a single word before the @ is the password
		user, password = "", user
	}
	if password != "" {
		r.dropUntypedLogin(user != "")
	}
	r.User = cmp.Or(r.User, user)
	explicitDB := r.DB != 0 || (r.command != nil && r.command.Given("db"))
	if !explicitDB {
		r.DB = int(db)
	}
	if r.RequirepassFile == "" {
		r.Requirepass = cmp.Or(r.Requirepass, password)
	}
	return nil
}

// dropUntypedLogin lets the login in a URL on the command line win over variables and the config file, as any flag
// does.
func (r *Remote) dropUntypedLogin(urlHasUser bool) {
	typed := func(flag string) bool { return r.command != nil && r.command.Typed(flag) != nil }
	if !typed(cmp.Or(r.addrFlag, "addr")) {
		return
	}
	if urlHasUser && !typed("user") {
		r.User = ""
	}
	if !typed("password-file") && !typed("requirepass") {
		r.Requirepass, r.RequirepassFile = "", ""
	}
}

// withoutPassword returns a comma-separated list of addresses as it may be shown, and whether it had a password.
func withoutPassword(list string) (shown string, had bool) {
	addrs := strings.Split(list, ",")
	for i, addr := range addrs {
		u, err := url.Parse(strings.TrimSpace(addr))
		if err != nil || u.User == nil {
			continue
		}
		if _, both := u.User.Password(); both && u.User.Username() != "" {
			u.User = url.UserPassword(u.User.Username(), "")
		} else {
			u.User = nil
		}
		addrs[i] = u.String()
		had = true
	}
	return strings.Join(addrs, ","), had
}
