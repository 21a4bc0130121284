package tools

import (
	"cmp"
	"errors"
	"net/url"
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
	u, err := parseRedisURL(r.Addr[0], false)
	splitAtComma := strings.Contains(strings.Join(r.Addr[1:], ""), "@") // the flag parser split the URL within the password
	scheme, _, _ := strings.Cut(strings.ToLower(r.Addr[0]), "://")
	if err != nil || (scheme != "redis" && scheme != "rediss") || u.hasMoreHosts || splitAtComma || strings.ContainsAny(r.Addr[0], "?#") {
		return errURL
	}
	r.Addr = append(u.Addr, r.Addr[1:]...)
	user, password := u.User, u.Requirepass
	if password != "" {
		r.dropUntypedLogin(user != "")
	}
	r.User = cmp.Or(r.User, user)
	explicitDB := r.DB != 0 || (r.command != nil && r.command.Given("db"))
	if !explicitDB {
		r.DB = u.DB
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
