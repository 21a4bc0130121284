package admit

// Response is the HTTP response that the server has rendered for a request, in its reply to CHECK. Only the server
// knows a key's rate, window and next unit, so a middleware copies the response if there is one.
//
// There is none after an error, for a request that this process has decided, with Options.Direct, or if the user lacks
// the permission for CHECK. Status is 0 then.
type Response struct {
	Status int
	Fields []string // names and values in turn
	Body   string   // the problem document of a denial
}

// Field returns the value of the header field that the server spells like name, or "".
func (r *Response) Field(name string) string {
	for i := 0; i < len(r.Fields); i += 2 {
		if r.Fields[i] == name {
			return r.Fields[i+1]
		}
	}
	return ""
}
