// Command nethttp is the net/http application that bench/clients measures. It is built from this file and either
// stint.go or redisrate.go.
package main

import (
	"encoding/json"
	"log"
	"net/http"
	"os"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: nethttp PORT SERVER")
	}
	body := map[string]int{"pid": os.Getpid()}
	index := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(body) // writes fail when wrk disconnects at the end of a run
	})
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Args[1], limitRequests(index, os.Args[2])))
}
