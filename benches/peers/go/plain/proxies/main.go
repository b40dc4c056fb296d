// Simulated proxies for benches/plain. They subscribe and ACK in Envoy's order, and print a line of JSON per response.
package main

import (
	"flag"
	"fmt"
)

func main() {
	address := flag.String("server", "", "the address of the xDS server")
	count := flag.Int("count", 1, "the number of proxies")
	isSotW := flag.Bool("sotw", false, "use SotW instead of delta")
	flag.Parse()
	for index := range *count {
		id := fmt.Sprint("proxy-", index)
		go runProxy(id, openStream(*address, id, *isSotW))
	}
	select {}
}
