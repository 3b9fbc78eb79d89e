// Command go-proxy prints where Go's Transport would send each URL of its arguments in this environment: the
// proxy's host, "direct" or "error". It opens no connection.
package main

import (
	"fmt"
	"log"
	"net/http"
	"os"
)

func main() {
	for _, url := range os.Args[1:] {
		request, err := http.NewRequest(http.MethodGet, url, nil)
		if err != nil {
			log.Fatal(err)
		}

		switch proxy, err := http.ProxyFromEnvironment(request); {
		case err != nil:
			fmt.Println("error")
		case proxy == nil:
			fmt.Println("direct")
		default:
			fmt.Println(proxy.Hostname())
		}
	}
}
