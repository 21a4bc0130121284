package page

import (
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stint-dev/stint/server/introspect"
)

// access decides who may see and change keys.
type access struct {
	node      *introspect.Server
	origin    http.CrossOriginProtection
	lastWrong atomic.Int64 // when somebody gave a wrong password, unix ns
	guesses   turn
}

// For a second after a wrong password, passwords are compared one after the other, 80 a second. The right one still
// works meanwhile, and requests without a password do not wait.
const (
	suspicious = time.Second
	guessPause = time.Second / 80
)

// allow says whether the request may see keys, and change one if it is a POST. If not, it has sent the answer.
func (a *access) allow(w http.ResponseWriter, r *http.Request, mounted bool) bool {
	if r.Method == http.MethodPost {
		// A page of another site can send neither this type nor our origin.
		if kind, _, _ := strings.Cut(r.Header.Get("Content-Type"), ";"); strings.TrimSpace(kind) != "application/json" {
			fail(w, http.StatusUnsupportedMediaType, "A change needs the header Content-Type: application/json.")
			return false
		}
		if a.origin.Check(r) != nil {
			fail(w, http.StatusForbidden, "Pages of other sites may not change anything here.")
			return false
		}
	}
	if !a.node.Password.Required() {
		if !mounted && fromThisMachine(r) || a.node.Unprotected.Load() && calledAs(r).IsValid() {
			return true
		}
		if mounted {
			fail(w, http.StatusForbidden, "Inside another application, keys are shown only with a password, because a request through a local proxy looks like a local one. Set one in the embedded server's configuration.")
			return false
		}
		fail(w, http.StatusForbidden, "Without a password, keys are shown only to a browser on the server's own machine, and a container is another machine. Set one with --requirepass-file or STINT_REQUIREPASS.")
		return false
	}
	if time.Since(time.Unix(0, a.lastWrong.Load())) < suspicious && password(r) != "" &&
		!a.guesses.take(r, func() { time.Sleep(guessPause) }) {
		return false
	}
	switch {
	case password(r) == "":
		fail(w, http.StatusUnauthorized, "Keys need the password.")
	case !a.node.Password.Check([]byte(password(r))):
		a.lastWrong.Store(time.Now().UnixNano())
		a.node.Counters.AuthFailures.Add(1)
		fail(w, http.StatusUnauthorized, "Wrong password.")
	default:
		return true
	}
	return false
}

// password is the one that a request gives, empty if it gives none.
func password(r *http.Request) string {
	word, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
	return word
}

// fromThisMachine says whether a request comes from a browser on this machine, and not from a proxy here, which adds headers.
func fromThisMachine(r *http.Request) bool {
	from, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !from.Addr().Unmap().IsLoopback() || !r.ProtoAtLeast(1, 1) {
		return false
	}
	for name := range r.Header {
		if strings.HasPrefix(name, "X-Forwarded") || name == "Forwarded" || name == "Via" || name == "X-Real-Ip" {
			return false
		}
	}
	return calledAs(r).IsLoopback()
}

// calledAs is the address in the browser's address bar. It is not valid for a name other than localhost: a website could
// otherwise point its own name at this server and read the answers.
func calledAs(r *http.Request) netip.Addr {
	host := (&url.URL{Host: r.Host}).Hostname()
	if strings.EqualFold(host, "localhost") {
		return netip.IPv6Loopback()
	}
	ip, _ := netip.ParseAddr(host)
	return ip
}
