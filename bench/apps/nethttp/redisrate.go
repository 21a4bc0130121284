//go:build ignore

// The build tag must be "ignore". With any other tag, go mod tidy would add redis_rate to go.mod.

package main

import (
	"net/http"
	"strconv"

	"github.com/go-redis/redis_rate/v10"
	"github.com/redis/go-redis/v9"
)

// limitRequests is a minimal middleware for redis_rate, which provides none. It sends the same headers as stint's
// middleware.
func limitRequests(next http.Handler, addr string) http.Handler {
	limiter := redis_rate.NewLimiter(redis.NewClient(&redis.Options{Addr: addr}))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		result, err := limiter.Allow(r.Context(), r.Header.Get("X-Api-Key"), redis_rate.PerHour(10_000))
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		w.Header().Set("Ratelimit-Policy", `"api";q=10000`)
		w.Header().Set("Ratelimit", `"api";r=`+strconv.Itoa(result.Remaining)+";t="+strconv.Itoa(int(result.ResetAfter.Seconds())))
		if result.Allowed == 0 {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		next.ServeHTTP(w, r)
	})
}
