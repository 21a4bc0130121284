// The Go apps of client/testdata/middleware.toml. .ci/lib/packages/web_app.py describes an app.
//
// This file has the code that the Go apps share. router.go adds the routes of net/http; ../echo and ../gin replace router.go.
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
)

type layer struct {
	Policy, Header, Secret, Skip, Also, Fail string
	Wrapped                                  bool
	OwnKey                                   string `json:"own_key"`
	PolicyFrom                               string `json:"policy_from"`
	SkipMethod                               string `json:"skip_method"`
	DenialType                               string `json:"denial_type"`
	Cost                                     int64
	Refund                                   []int // statuses
}

type app struct {
	Stint, CORS, Proxy string
	BackendHost        string `json:"backend_host"`
	Backend, Base      int64
	Timeout            float64 // seconds
	RequestIDs         bool    `json:"request_ids"`
	Layers             []layer
	Reserve            [][]any // policy, key and perhaps cost

	limits  *client.Client
	handler http.Handler
}

func main() {
	log.SetFlags(0)
	var current *app
	var requests sync.RWMutex // each holds it for reading, so that a case ends after them
	dispatch := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.RLock()
		defer requests.RUnlock()
		current.handler.ServeHTTP(w, r)
	})
	for network, address := range map[string]string{"tcp": "127.0.0.1:" + os.Args[1], "unix": "app.sock"} {
		listener, err := net.Listen(network, address)
		must(err)
		go func() { must(http.Serve(listener, dispatch)) }()
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); fmt.Println("done") {
		requests.Lock()
		if lines.Text() == "" {
			_ = current.limits.Close() // it logs what it could not settle
		} else {
			current = new(app)
			must(json.Unmarshal(lines.Bytes(), current))
			current.build()
		}
		requests.Unlock()
	}
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func (a *app) build() {
	timeout := time.Duration(a.Timeout * float64(time.Second))
	options := client.Options{Addrs: []string{a.Stint}, Timeout: timeout, Retry: timeout, FlushTimeout: timeout / 10}
	if !a.RequestIDs {
		options.Retry = -1
	}
	var err error
	a.limits, err = client.New(options)
	must(err)
	a.handler = a.newRouter()
}

func (a *app) addressKey() httplimit.Key {
	if a.Proxy != "" {
		return httplimit.Address("127.0.0.1")
	}
	return httplimit.Address()
}

func (a *app) newKey(l layer) httplimit.Key {
	var key httplimit.Key
	switch {
	case l.Header != "":
		key = httplimit.PlainHeader(l.Header)
	case l.Secret != "":
		key = httplimit.SecretHeader(l.Secret)
	case l.OwnKey != "":
		key = func(r *http.Request) string {
			if r.Header.Values(l.OwnKey) == nil {
				panic("the key function has failed")
			}
			return user(r)
		}
	default:
		return a.addressKey()
	}
	if helper := key; l.Wrapped {
		key = func(r *http.Request) string { return helper(r) }
	}
	if a.Proxy != "" {
		key = key.Or(a.addressKey())
	}
	return key
}

func (a *app) newMiddleware(l layer) func(http.Handler) http.Handler {
	key, options := a.newKey(l), a.newOptions(l)
	if l.PolicyFrom == "" {
		return httplimit.New(a.limits, l.Policy, key, options...)
	}
	options = append(options, httplimit.Tier(func(r *http.Request) string {
		_, tier, _ := strings.Cut(r.Header.Get(l.PolicyFrom), "@")
		return tier
	}))
	return func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			name, _, _ := strings.Cut(r.Header.Get(l.PolicyFrom), "@")
			httplimit.New(a.limits, name, key, options...)(next).ServeHTTP(w, r)
		})
	}
}

func (a *app) newOptions(l layer) []httplimit.Option {
	var options []httplimit.Option
	if l.Cost != 0 {
		options = append(options, httplimit.Cost(func(*http.Request) int64 { return l.Cost }))
	}
	if l.Skip != "" {
		options = append(options, httplimit.Skip(func(r *http.Request) bool { return r.URL.Path == l.Skip }))
	}
	if l.SkipMethod != "" {
		options = append(options, httplimit.Skip(func(r *http.Request) bool { return r.Method == l.SkipMethod }))
	}
	if l.Fail != "" {
		options = append(options, httplimit.Fail(map[string]client.Mode{"open": client.Open, "closed": client.Closed}[l.Fail]))
	}
	if l.Refund != nil {
		options = append(options, httplimit.Refund(func(status int) bool { return slices.Contains(l.Refund, status) }))
	}
	if l.DenialType != "" {
		options = append(options, httplimit.Refuse(func(w http.ResponseWriter, r *http.Request, d *httplimit.Decision) {
			w.Header().Set("Content-Type", l.DenialType)
			w.WriteHeader(d.Status())
			fmt.Fprintf(w, "slöw down: %s %s", d.Limits[0].Reason, user(r))
		}))
	}
	if l.Also == "slots" {
		options = append(options, httplimit.AndRunning(l.Also, a.addressKey()))
	} else if l.Also != "" {
		options = append(options, httplimit.And(l.Also, a.addressKey()))
	}
	return options
}

// readBackend passes on the lines of the backend until it ends or ctx does.
func (a *app) readBackend(ctx context.Context, use func(line string)) {
	connection, err := net.Dial("tcp", net.JoinHostPort(a.BackendHost, fmt.Sprint(a.Backend)))
	must(err)
	defer connection.Close()
	defer context.AfterFunc(ctx, func() { connection.Close() })()
	for lines := bufio.NewScanner(connection); lines.Scan(); {
		if lines.Text() == "die" {
			panic("the handler has failed")
		}
		use(lines.Text())
	}
}

// readResponse returns the status and the body that the backend tells a handler to send.
func (a *app) readResponse() (status int, body string) {
	a.readBackend(context.Background(), func(line string) {
		var word string
		word, body, _ = strings.Cut(line, " ")
		status, _ = strconv.Atoi(word)
	})
	return cmp.Or(status, http.StatusOK), body
}

func (a *app) stream(w http.ResponseWriter, r *http.Request) {
	var requests []client.Request
	var costs []int64 // the tokens come last
	for _, limit := range a.Reserve {
		cost := int64(1)
		if len(limit) > 2 {
			cost = int64(limit[2].(float64))
		}
		requests, costs = append(requests, client.For(limit[0].(string), limit[1].(string), client.Cost(cost))), append(costs, 1)
	}
	reservation, err := a.limits.Reserve(r.Context(), requests)
	must(err)
	if !reservation.Allowed {
		w.Header().Set("Retry-After", fmt.Sprint(int64(reservation.RetryAfter.Seconds())))
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	tokens, final := &costs[len(costs)-1], false
	*tokens = a.Base
	defer func() { must(reservation.Settle(r.Context(), costs...)) }()
	if r.FormValue("unread") == "fail" {
		panic(http.ErrAbortHandler)
	}
	if r.FormValue("unread") != "" {
		return
	}
	a.readBackend(r.Context(), func(line string) {
		if figure, ok := strings.CutPrefix(line, "usage "); ok {
			*tokens, _ = strconv.ParseInt(figure, 10, 64)
			final = true
			return
		}
		if !final {
			*tokens += int64(strings.Count(line, "#"))
		}
		fmt.Fprintln(w, line)
		_ = http.NewResponseController(w).Flush()
	})
}
