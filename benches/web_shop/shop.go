// A shop that confirms every order, so that the load generator is what gets measured.
package main

import (
	"io"
	"log"
	"net/http"
	"os"
	"strings"
)

func main() {
	// ticketcd refuses a shop that never contacts the run's etcd.
	for _, endpoint := range os.Args[2:] {
		if _, err := http.Post(endpoint+"/v3/kv/range", "application/json", strings.NewReader(`{"key":"YQ=="}`)); err != nil {
			log.Fatal(err)
		}
	}
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Args[1], http.HandlerFunc(func(response http.ResponseWriter, request *http.Request) {
		io.Copy(io.Discard, request.Body)
		response.WriteHeader(http.StatusCreated)
	})))
}
