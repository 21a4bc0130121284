//go:build recipe

// This program limits the logins of each user in chi, without an adapter, and refunds successes. Its argument is the
// address of stint. For each line that it reads, it requests that URL, and prints the status.
package main

import (
	"bufio"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/go-chi/chi/v5"
	"github.com/go-chi/chi/v5/middleware"

	"github.com/stint-dev/stint/client"
	"github.com/stint-dev/stint/client/httplimit"
)

func user(r *http.Request) string { return chi.URLParam(r, "user") }

func logIn(w http.ResponseWriter, r *http.Request) {
	if r.FormValue("password") != user(r) {
		http.Error(w, "wrong password", http.StatusUnauthorized)
		return
	}
	fmt.Fprintln(w, "welcome")
}

func main() {
	limits, err := client.New(client.Options{Addrs: os.Args[1:], Timeout: time.Minute})
	if err != nil {
		log.Fatal(err)
	}
	refund := httplimit.Refund(func(status int) bool { return status < http.StatusBadRequest })
	router := chi.NewRouter()
	router.Use(middleware.Recoverer, httplimit.New(limits, "api", httplimit.Address()))
	router.With(httplimit.New(limits, "login", user, refund)).Get("/login/{user}", logIn)

	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		w := httptest.NewRecorder()
		router.ServeHTTP(w, httptest.NewRequest(http.MethodGet, lines.Text(), nil))
		fmt.Println(w.Code)
	}
}
