package transport

// split fills args with the arguments of a RESP array that the guard has called complete; len(args) is the
// guard's count. The guard has validated every length and line end, so nothing is checked again.
func split(args [][]byte, command []byte) {
	at := len("*1")
	for command[at] != '\r' {
		at++
	}
	for i := range args {
		size := 0
		for at += len("\r\n$"); command[at] != '\r'; at++ {
			size = size*10 + int(command[at]-'0')
		}
		at += len("\r\n")
		args[i] = command[at : at+size]
		at += size
	}
}
