package main

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"

	"github.com/stint-dev/stint/client"
)

func user(r *http.Request) string { return r.Header.Get("X-Api-Key") }

func (a *app) newRouter() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /{$}", a.handle)
	mux.HandleFunc("/any", a.handle)
	mux.HandleFunc("GET /stream", a.stream)
	mux.HandleFunc("GET /settle", a.settle)
	var handler http.Handler = mux
	if a.CORS == "inside" {
		handler = allowOrigins(handler)
	}
	for _, l := range slices.Backward(a.Layers) {
		handler = a.newMiddleware(l)(handler)
	}
	if a.CORS == "outside" {
		handler = allowOrigins(handler)
	}
	return handler
}

func allowOrigins(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
		if r.Method == http.MethodOptions && r.Header.Get("Access-Control-Request-Method") != "" {
			w.Header().Set("Access-Control-Allow-Methods", "GET")
			w.Header().Set("Access-Control-Allow-Headers", "X-Api-Key")
			w.WriteHeader(http.StatusNoContent)
			return
		}
		w.Header().Set("Access-Control-Expose-Headers", "X-Trace")
		next.ServeHTTP(w, r)
	})
}

func (a *app) handle(w http.ResponseWriter, _ *http.Request) {
	status, body := a.readResponse()
	w.WriteHeader(status)
	_, _ = io.WriteString(w, body)
}

func (a *app) settle(w http.ResponseWriter, r *http.Request) {
	cost, _ := strconv.ParseInt(r.FormValue("cost"), 10, 64)
	err := a.limits.Settle(r.Context(), r.FormValue("id"), client.For("tokens", "acme", client.Cost(cost)))
	if !errors.Is(err, client.ErrNoReceipt) {
		must(err)
	}
	fmt.Fprint(w, err == nil)
}
