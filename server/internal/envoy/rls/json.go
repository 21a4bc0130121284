package rls

import (
	"io"
	"net"
	"net/http"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/stint-dev/stint/server/input"
	"github.com/stint-dev/stint/server/internal/check"
)

// maxJSON is the maximum size of a /json request body, in bytes. The decoded message can be a hundred times larger.
const maxJSON = 64 << 10

// overLimit is the overall_code OVER_LIMIT.
const overLimit = 2

// serveJSON serves /json as envoyproxy/ratelimit does, for any HTTP method. The status is 200 if the request is
// allowed, 429 if it is denied, and 400 if it is invalid or s.Call fails.
func (s *Service) serveJSON(w http.ResponseWriter, r *http.Request) {
	ctx := peer.NewContext(r.Context(), &peer.Peer{Addr: &net.UnixAddr{Name: r.RemoteAddr}}) // any net.Addr will do, as only String is called
	reject := func(reason string) { http.Error(w, "Bad Request: "+reason, http.StatusBadRequest) }
	text, err := io.ReadAll(io.LimitReader(r.Body, maxJSON+1))
	if err != nil {
		reject("the request body cannot be read")
		return
	}
	if len(text) > maxJSON {
		s.reportMisconfiguration(ctx, check.WiringEnvoyTooLarge, "error", "the body of /json is larger than 64 KiB")
		w.Header().Set("Connection", "close")
		reject("the body is larger than 64 KiB")
		return
	}
	request, response := dynamicpb.NewMessage(method().Input()), dynamicpb.NewMessage(method().Output())
	if err := protojson.Unmarshal(input.TrimBOM(text), request); err != nil {
		s.reportMisconfiguration(ctx, check.WiringEnvoyMalformed, "error", "the body of /json is not a valid RateLimitRequest") // do not log err, which may quote a key
		reject(`want {"domain": "shop", "descriptors": [{"entries": [{"key": "user", "value": "alice"}]}]}: ` + err.Error())
		return
	}
	message, _ := proto.Marshal(request) // cannot fail: request was just validated
	if message, err = s.Call(ctx, message); err != nil {
		reject(status.Convert(err).Message())
		return
	}
	if err = proto.Unmarshal(message, response); err == nil {
		text, err = protojson.Marshal(response)
	}
	if err != nil {
		http.Error(w, "Internal Server Error: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Type", "application/json")
	if response.Get(method().Output().Fields().ByName("overall_code")).Enum() == overLimit {
		w.WriteHeader(http.StatusTooManyRequests)
	}
	_, _ = w.Write(text) // an error means that the client has disconnected
}
