# Three or more nodes with TLS. docs/operating/kubernetes.md creates the secret `palisade`.

# Gives each pod its name. No node is ready before it has reached the others.
apiVersion: v1
kind: Service
metadata:
  name: palisade
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: palisade }
  ports:
    - { name: clients, port: 7000 }
    - { name: peers, port: 7300 }
---
apiVersion: v1
kind: Service
metadata:
  name: palisade-client
spec:
  selector: { app.kubernetes.io/name: palisade }
  ports:
    - { name: clients, port: 7000 }
    - { name: web, port: 7600 }
    - { name: sql, port: 7900 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: palisade
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: palisade }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: palisade
spec:
  serviceName: palisade
  replicas: 3
  # The first pod needs the second one to become ready. Updates still take one pod at a time.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: { app.kubernetes.io/name: palisade }
  template:
    metadata:
      labels: { app.kubernetes.io/name: palisade }
    spec:
      # A shutdown takes at most 18 s.
      terminationGracePeriodSeconds: 25
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: palisade }
      containers:
        - name: palisade
          # The image of tools/deploy/Dockerfile, in your own registry.
          image: registry.example.com/palisade:0.1.5
          command:
            - sh
            - -ec
            - |
              founder=/etc/palisade/node-${POD##*-}.toml joined=/var/lib/palisade/joined
              if [ -e $founder ] && [ ! -d $joined ]; then
                exec palisade start --config $founder
              fi
              exec palisade join --like /etc/palisade/node-0.toml --out $joined \
                --host $POD.palisade.$NAMESPACE.svc
          env:
            - { name: POD, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: NAMESPACE, valueFrom: { fieldRef: { fieldPath: metadata.namespace } } }
            # For `kubectl exec`, which gets the admin key on its standard input.
            - { name: PALISADE_CA_FILE, value: /etc/palisade/ca.crt }
          ports:
            - { name: clients, containerPort: 7000 }
            - { name: peers, containerPort: 7300 }
            - { name: web, containerPort: 7600 }
            - { name: sql, containerPort: 7900 }
          # A pod that joins is not ready until it has taken the replicas of the node that it replaces.
          startupProbe:
            exec:
              command:
                - sh
                - -ec
                - |
                  joined=/var/lib/palisade/joined
                  [ -e /etc/palisade/node-${POD##*-}.toml ] && [ ! -d $joined ] && exit
                  [ -e $joined/node.toml ] && [ ! -e $joined/join.json ]
            periodSeconds: 5
            failureThreshold: 17280
          livenessProbe:
            httpGet: { path: /healthz, port: 7600 }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: 7600 }
            timeoutSeconds: 5
            periodSeconds: 5
          # One core for each shard. A node uses half of its memory limit for rows.
          resources:
            requests: { cpu: "2", memory: 4Gi }
            limits: { memory: 4Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: config, mountPath: /etc/palisade, readOnly: true }
            - { name: data, mountPath: /var/lib/palisade }
      volumes:
        - name: config
          # All pods share the certificate of the first node, which covers their names.
          # Add three lines for each further node that `init` has created.
          secret:
            secretName: palisade
            defaultMode: 0440
            items:
              - { key: ca.crt, path: ca.crt }
              - { key: cluster.secret, path: cluster.secret }
              - { key: node-0.toml, path: node-0.toml }
              - { key: node-0.crt, path: node-0.crt }
              - { key: node-0.key, path: node-0.key }
              - { key: node-1.toml, path: node-1.toml }
              - { key: node-0.crt, path: node-1.crt }
              - { key: node-0.key, path: node-1.key }
              - { key: node-2.toml, path: node-2.toml }
              - { key: node-0.crt, path: node-2.crt }
              - { key: node-0.key, path: node-2.key }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: { storage: 100Gi }
