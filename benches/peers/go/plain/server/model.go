package main

import (
	"fmt"
	"log"
)

// service and its edits mirror benches/plain/src/model.rs.
type service struct {
	name                    string
	hasCertificate          bool
	idleSeconds             int64
	endpointEdit, routeEdit int
}

func newService(index int, hasCertificate bool, edit int) service {
	return service{fmt.Sprintf("svc-%05d", index), hasCertificate, int64(300 + index), edit, edit}
}

func newServices(count int) []service {
	services := make([]service, count)
	for index := range services {
		services[index] = newService(index, index%5 == 0, 0)
	}
	return services
}

func edit(services []service, kind string, number int) []service {
	edited := number * 35 % 200 % len(services)
	switch kind {
	case "first", "no-op":
	case "endpoint":
		services[edited].endpointEdit = number
	case "route":
		services[edited].routeEdit = number
	case "service", "tls-service":
		services = append(services, newService(len(services), kind == "tls-service", number))
	default:
		log.Fatal("unknown edit: ", kind)
	}
	return services
}
