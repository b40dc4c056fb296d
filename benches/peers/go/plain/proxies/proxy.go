package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"

	"portolan-peer/internal/peer"
)

// The lengths of the text after "cert-" or "routes-", and after "edit-".
const (
	nameLength = len("svc-00000")
	editLength = len("000000")
)

// report describes a response. Its fields are documented in benches/plain/fleet.py.
type report struct {
	Time    float64 `json:"time"`
	Proxy   string  `json:"proxy"`
	TypeURL string  `json:"type_url"`
	Size    int     `json:"size"`
	Edit    int     `json:"edit"`
	Missing int     `json:"missing"`
}

func runProxy(id string, ads *stream) {
	ads.subscribeToAll(resource.ClusterType)
	isWarming := false
	for {
		typeURL, bodies := ads.receive()
		received := report{Time: float64(time.Now().UnixMicro()) / 1e6, Proxy: id, TypeURL: typeURL}
		subscribeToReferences(ads, typeURL, bodies)

		// Envoy ACKs clusters, and first requests listeners, only after the clusters have warmed.
		if typeURL == resource.ClusterType {
			isWarming = true
		} else {
			ads.ack(typeURL)
		}
		if isWarming && ads.missing == 0 {
			isWarming = false
			ads.ack(resource.ClusterType)
			ads.subscribeToAll(resource.ListenerType)
		}

		for _, body := range bodies {
			received.Size += len(body)
			if typeURL == resource.EndpointType || typeURL == resource.RouteType {
				received.Edit = max(received.Edit, latestEdit(body))
			}
		}
		received.Missing = ads.missing
		fmt.Printf("%s\n", peer.Must(json.Marshal(received)))
	}
}

func subscribeToReferences(ads *stream, typeURL string, bodies [][]byte) {
	switch typeURL {
	case resource.ClusterType:
		var names []string
		for _, body := range bodies {
			names = append(names, resourceName(body))
		}
		ads.subscribe(resource.EndpointType, names)
		ads.subscribe(resource.SecretType, []string{"ca"})
	case resource.ListenerType:
		for _, body := range bodies {
			ads.subscribe(resource.SecretType, findAll(body, "cert-", nameLength))
			ads.subscribe(resource.RouteType, findAll(body, "routes-", nameLength))
		}
	}
}

func latestEdit(body []byte) int {
	const prefix = "edit-"
	latest := 0
	for _, marker := range findAll(body, prefix, editLength) {
		latest = max(latest, peer.Must(strconv.Atoi(marker[len(prefix):])))
	}
	return latest
}

// findAll returns each occurrence of the prefix, together with the given number of bytes after it.
// Searching is cheaper than decoding, which matters because the proxies share the machine with the server.
func findAll(body []byte, prefix string, length int) []string {
	var found []string
	for {
		start := bytes.Index(body, []byte(prefix))
		if start < 0 {
			return found
		}
		end := start + len(prefix) + length
		found = append(found, string(body[start:end]))
		body = body[end:]
	}
}
