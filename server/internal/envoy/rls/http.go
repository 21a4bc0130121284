package rls

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"

	"google.golang.org/grpc"

	"github.com/stint-dev/stint/server/internal/check"
)

// Handler returns the service for net/http: gRPC, and JSON at /json. The caller checks the token and reports
// unknown methods. The handler runs no background goroutines.
func (s *Service) Handler() http.Handler { return &handler{s, s.newGRPCServer()} }

type handler struct {
	*Service
	grpc *grpc.Server
}

var (
	methodURL  = &url.URL{Path: methodPath}
	unknownURL = &url.URL{Path: "/" + serviceName + "/"}
	plainCall  = http.Header{"Content-Type": {"application/grpc"}}
)

func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.TrimPrefix(r.URL.Path, "/") == "json" {
		h.serveJSON(w, r)
		return
	}
	if r.Method != http.MethodPost || !strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		h.Wiring.Report(h.Log, check.WiringEnvoyMalformed, "error", "the request is not gRPC", "client", r.RemoteAddr)
		http.Error(w, "This path is for Envoy, which calls it by gRPC.", http.StatusUnsupportedMediaType)
		return
	}
	growStack(0)
	// Build a request without a deadline or cancellation. Otherwise grpc-go could return while the call is still
	// being decided, and the call would escape both net/http's stream limit and graceful shutdown.
	call := &http.Request{
		Method: http.MethodPost, URL: methodURL, Header: plainCall, RemoteAddr: r.RemoteAddr,
		ProtoMajor: 2, // HTTP/1.1 works too if the client reads trailers
		Body:       cancelOnErrorBody{r.Body},
	}
	if !strings.HasSuffix(r.URL.Path, "/"+methodName) {
		call.URL = unknownURL
	}
	encoding := r.Header["Grpc-Encoding"]
	if encoding != nil {
		call.Header = http.Header{"Content-Type": plainCall["Content-Type"], "Grpc-Encoding": encoding}
	}
	h.grpc.ServeHTTP(&noFlushWriter{ResponseWriter: w}, call)
	if encoding != nil && call.URL == methodURL && w.Header().Get("Grpc-Status") == "12" {
		h.Wiring.Report(h.Log, check.WiringEnvoyMalformed, "error", "unknown grpc-encoding "+check.Clip(encoding[0]), "client", r.RemoteAddr)
	}
}

// growStack grows the goroutine's stack in one step. Under net/http each call has new goroutines, whose stacks
// would otherwise grow and be copied several times. Pass 0: the size of the frame grows the stack, and clearing the
// buffer would only cost time.
//
//go:noinline
func growStack(i int) byte {
	if i == 0 {
		return 0
	}
	var buf [10 << 10]byte
	return buf[i]
}

// cancelOnErrorBody turns every read error except io.EOF into context.Canceled. Otherwise grpc-go would mistake
// some stream resets for malformed messages.
type cancelOnErrorBody struct{ io.ReadCloser }

func (b cancelOnErrorBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if err != nil && err != io.EOF {
		err = context.Canceled
	}
	return n, err
}

// noFlushWriter suppresses flushes, so that a response takes one write instead of three. It also lets grpc-go use a
// ResponseWriter that cannot flush.
type noFlushWriter struct {
	http.ResponseWriter
	begun bool
}

func (w *noFlushWriter) Write(b []byte) (int, error) {
	w.begun = true
	return w.ResponseWriter.Write(b)
}

// Flush only finalizes the headers, so that the gRPC status is sent as a trailer.
func (w *noFlushWriter) Flush() {
	if !w.begun {
		w.begun = true
		w.WriteHeader(http.StatusOK)
	}
}
