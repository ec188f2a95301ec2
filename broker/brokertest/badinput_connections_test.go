package brokertest_test

import (
	"time"
)

func init() {
	badInputClass("slow requests", sendSlowly)
}

// sendSlowly sends requests byte by byte on many connections.
func sendSlowly(a *attack) {
	a.start(nil)
	frame := encode(produceOf("bystander", make([]byte, 10_000)))
	a.measure(func() {
		conns := make([]*wireConn, sized(10, 500))
		for n := range conns {
			conns[n] = a.dial()
		}
		for n := range sized(50, 3000) {
			_, _ = conns[n%len(conns)].Write(frame[n/len(conns):][:1])
			time.Sleep(time.Millisecond)
		}
	})
}
