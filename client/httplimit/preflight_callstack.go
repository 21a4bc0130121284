package httplimit

import (
	"runtime"
	"strings"
)

// handlerPosition is a goroutine's position in the chain of HTTP handlers. Only the call stack shows that a layer
// has passed a request on, because the next handler gets the same request and ResponseWriter.
type handlerPosition struct {
	depth int  // the number of ServeHTTP calls on the stack
	byMux bool // a ServeMux is answering by itself, with 404, 405 or a redirect
}

func currentHandlerPosition() (p handlerPosition) {
	callers := make([]uintptr, 64)
	n := runtime.Callers(0, callers)
	for n == len(callers) {
		callers = make([]uintptr, 4*n)
		n = runtime.Callers(0, callers)
	}
	frames, callee := runtime.CallersFrames(callers[:n]), ""
	for more := true; more; {
		var frame runtime.Frame
		frame, more = frames.Next()
		if strings.HasSuffix(frame.Function, ".ServeHTTP") {
			p.depth++
		}
		if frame.Function == "net/http.(*ServeMux).ServeHTTP" && isBuiltinMuxHandler(callee) {
			p.byMux = true
		}
		if frame.Function != "net/http.HandlerFunc.ServeHTTP" {
			callee = frame.Function
		}
	}
	return p
}

func isBuiltinMuxHandler(function string) bool {
	return function == "net/http.NotFound" || function == "net/http.(*redirectHandler).ServeHTTP" ||
		strings.HasPrefix(function, "net/http.(*ServeMux).findHandler.")
}
