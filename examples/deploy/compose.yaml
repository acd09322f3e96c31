# Workers and etcd on one machine: RELEASE=1 docker compose up --build --scale worker=2
services:
  etcd:
    image: quay.io/coreos/etcd:v3.5.37
    command:
      - etcd
      - --data-dir=/data
      - --listen-client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://etcd:2379
    volumes: [etcd:/data]
    restart: unless-stopped

  worker:
    build:
      context: .
      args:
        - RELEASE
    environment:
      ETASK_STORE: etcd://etcd:2379/shop
    depends_on: [etcd]
    # Ends what the programs of command tasks leave behind.
    init: true
    read_only: true
    tmpfs: [/tmp]
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    # Longer than the worker waits for its running tasks, which is 20 s.
    stop_grace_period: 30s
    restart: unless-stopped

volumes:
  etcd:
