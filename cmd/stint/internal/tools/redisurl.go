package tools

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"regexp"
	"strconv"
	"strings"
)

// redisURL is the parsed URL of a server: the source of stint import, or an address. The parser accepts the URLs that
// applications use for their Redis clients. Its errors never quote a part that could belong to a password.
type redisURL struct {
	Remote
	hasDB, secure bool
	hasMoreHosts  bool // the URL names further hosts besides Addr
}

var (
	errURLForm     = errors.New("the URL is not redis://[[user]:password@]host[:port][/database][?parameters], or the same with rediss://")
	errURLPassword = fmt.Errorf("%w; percent-encode special characters of the password, such as / ? # & and %%", errURLForm)

	// hostAndPort matches a source without a scheme. The port is required, to distinguish the source from a stray
	// argument that may be part of a password.
	hostAndPort = regexp.MustCompile(`^([\w.-]+|\[[[:xdigit:]:.]+\]):\d+(/\d*)?(\?.*)?$`)
	// moreHosts matches the hosts after the first. They are dropped, because the import discovers a cluster's nodes
	// itself.
	moreHosts = regexp.MustCompile(`^([^/?#]*?)(?:,[\w.:\[\]-]+)+((?:/\d*)?(?:[?#].*)?)$`)
	// namedValue matches a name=value parameter, whose name is safe to show in errors. It does not match "abc=" or
	// "abc==", which may be a base64 password with padding.
	namedValue = regexp.MustCompile(`^[A-Za-z_]([\w.\[\]-]|%5[BbDd])*=[^=]`)
)

// parseRedisURL parses the URL of a server. If ownPassword is set, an option supplies the password, and
// a single word before the @ is the user name.
func parseRedisURL(text string, ownPassword bool) (*redisURL, error) {
	if hostAndPort.MatchString(text) {
		text = "redis://" + text
	}
	s := new(redisURL)
	scheme, rest, _ := strings.Cut(text, "://")
	socket := false
	switch scheme = strings.TrimSuffix(strings.TrimPrefix(strings.ToLower(scheme), "async+"), "+cluster"); scheme {
	case "redis", "valkey":
	case "rediss", "valkeys":
		s.secure = true
	case "unix", "redis+unix", "valkey+unix", "redis-socket", "redis+socket":
		socket = true
	case "sentinel", "redis+sentinel", "redis-sentinel", "rediss+sentinel", "rediss-sentinel":
		return nil, errors.New("the URL names Sentinels: give the address of their master or of a replica")
	default:
		return nil, errURLForm
	}
	u, ok := parseAfterScheme(rest, socket)
	if !ok {
		at := strings.LastIndexByte(rest, '@')
		if _, okWithoutPassword := parseAfterScheme(rest[at+1:], socket); okWithoutPassword {
			return nil, errURLPassword
		}
		return nil, errURLForm
	}
	s.hasMoreHosts = moreHosts.MatchString(rest)
	password, both := u.User.Password()
	s.User, s.Requirepass = u.User.Username(), password
	if !socket && len(u.Path) > 1 {
		s.DB, _ = strconv.Atoi(u.Path[1:])
		s.hasDB = true
	}
	s.Insecure = u.Fragment == "insecure" // the syntax of redis-rs
	if err := s.applyQuery(u.RawQuery); err != nil {
		return nil, err
	}
	if !both && !ownPassword && s.Requirepass == "" && s.User == u.User.Username() { // as in redis-cli, a single word before the @ is the password
		s.User, s.Requirepass = "", s.User
	}
	addr := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "6379")) // the default port of redis:// URLs, as in every Redis client
	switch {
	case (s.Cert == "") != (s.Key == ""):
		return nil, errors.New("the URL's parameters ssl_certfile and ssl_keyfile must be given together")
	case socket:
		addr = "unix:" + u.Path
	case s.secure:
		addr = tlsPrefix + addr
	}
	s.Addr = []string{addr}
	return s, nil
}

// parseAfterScheme parses the part of a URL after "://". If socket is set, the text must have a socket path.
// Otherwise it must have a host, and may have a database number.
func parseAfterScheme(text string, socket bool) (u *url.URL, ok bool) {
	u, err := url.Parse("redis://" + moreHosts.ReplaceAllString(text, "$1$2"))
	if err != nil || (u.Fragment != "" && u.Fragment != "insecure") {
		return nil, false
	}
	if socket {
		return u, u.Host == "" && len(u.Path) > 1
	}
	_, err = strconv.ParseUint(cmp.Or(strings.TrimPrefix(u.Path, "/"), "0"), 10, 31)
	return u, err == nil && u.Hostname() != ""
}

// applyQuery applies the URL's query parameters. It knows the names used by redis-py, ioredis, go-redis, Lettuce
// and Ruby's clients.
func (s *redisURL) applyQuery(query string) error {
	afterPassword := false
	for i, pair := range strings.Split(query, "&") {
		written, value, _ := strings.Cut(pair, "=")
		name := normalizeParameter(written)
		if pair == "" {
			continue
		}
		value, badEscape := url.QueryUnescape(value)
		err := s.applyParameter(name, value)
		unknown := errors.Is(err, errUnknownParameter)
		label := fmt.Sprintf("number %d", i+1) // refer to the parameter by position, because its text may be a mistyped password
		if namedValue.MatchString(pair) {
			label = fmt.Sprintf("%.64q", written)
		}
		switch {
		case strings.Contains(written, "@"), unknown && strings.Contains(pair, "@"): // an unescaped ? in the password was parsed as the start of the query
			return errURLPassword
		case unknown && afterPassword:
			return errors.New("a parameter after the URL's password is unknown: remove it, or write any & in the password as %26")
		case badEscape != nil:
			return fmt.Errorf("the URL's parameter %s has an invalid percent escape: write a literal %% as %%25", label)
		case err != nil:
			return fmt.Errorf("the URL's parameter %s %w", label, err)
		}
		afterPassword = afterPassword || name == "password"
	}
	return nil
}

// normalizeParameter reduces a name to lowercase letters and digits, so that client_name equals clientName, and
// tls[ca] equals tls.ca.
func normalizeParameter(name string) string {
	name, _ = url.QueryUnescape(name)
	return strings.Map(func(c rune) rune {
		if ('a' <= c && c <= 'z') || ('0' <= c && c <= '9') {
			return c
		}
		return -1
	}, strings.ToLower(name))
}

var (
	errUnknownParameter = errors.New("is unknown: remove it (it is not ignored, because it may select another server or other keys)")
	errContradiction    = errors.New("contradicts another part of the URL: remove one of them")

	// harmlessParameter matches the normalized names of parameters that are ignored because they only tune a
	// client. ssl_check_hostname is ignored too, so it cannot turn off host name verification. A failed
	// verification reports which options to use instead.
	harmlessParameter = regexp.MustCompile(`timeout|pool|retr(y|ies)|idle|conn|keepalive|buffer|healthcheck|redirect|identity|^route|^enable|^auto|^lib|` +
		`^(protocol|unstableresp3|clientname|name|id|family|readonly|decoderesponses|encoding(errors)?|charset|nodelay|driver|persistent|` +
		`maxconcurrentdials|dropbuffersupport|stringnumbers|showfriendlyerrorstack|sslcheckhostname|sslminversion|sslciphers)$`)
)

// applyParameter applies one query parameter. Its error is worded to follow "the URL's parameter NAME".
func (s *redisURL) applyParameter(name, value string) error {
	setOnce := func(field *string) error {
		if *field != "" && *field != value {
			return errContradiction
		}
		*field = value
		return nil
	}
	switch name {
	case "db", "database":
		db, err := strconv.ParseUint(value, 10, 31)
		if err != nil {
			return errors.New("is not the number of a database")
		}
		if s.hasDB && s.DB != int(db) { // clients disagree on whether the path or the parameter wins
			return errContradiction
		}
		s.DB, s.hasDB = int(db), true
	case "addr": // go-redis names further hosts this way
		s.hasMoreHosts = true
	case "username", "user":
		return setOnce(&s.User)
	case "password":
		return setOnce(&s.Requirepass)
	case "sslcacerts", "sslparamscafile":
		return setOnce(&s.Cacert)
	case "sslcertfile":
		return setOnce(&s.Cert)
	case "sslkeyfile":
		return setOnce(&s.Key)
	case "tlsservername", "sni":
		return setOnce(&s.Sni)
	case "ssl", "tls":
		on, err := parseBool(value)
		s.secure = s.secure || on
		return err
	case "skipverify", "insecure", "insecureskipverify":
		on, err := parseBool(value)
		s.Insecure = on
		return err
	case "sslcertreqs", "verifypeer", "sslverifypeer", "sslverify", "rejectunauthorized", "tlsrejectunauthorized", "verifymode", "sslparamsverifymode":
		verify, err := parseTLSVerifyMode(value)
		s.Insecure = !verify
		return err
	case "keyprefix", "prefix", "namespace":
		return errors.New("is not supported for selecting keys: remove it, and give the prefix with --match")
	default:
		if !harmlessParameter.MatchString(name) {
			return errUnknownParameter
		}
	}
	return nil
}

func parseBool(value string) (bool, error) {
	switch strings.ToLower(value) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, errors.New("is neither true nor false")
}

// parseTLSVerifyMode reads a mode such as none, CERT_REQUIRED or OpenSSL::SSL::VERIFY_PEER, and reports whether it verifies.
func parseTLSVerifyMode(value string) (bool, error) {
	mode := strings.ToLower(value[strings.LastIndexByte(value, '_')+1:])
	switch mode {
	case "none":
		return false, nil
	case "required", "optional", "peer", "full", "ca", "2":
		return true, nil
	}
	verify, err := parseBool(mode)
	if err != nil {
		return true, errors.New("is neither none nor required")
	}
	return verify, nil
}
