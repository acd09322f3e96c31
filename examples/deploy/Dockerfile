# An image of a project with a worker. docs/operating/deployment.md explains how to build and run it.
FROM node:26-slim
WORKDIR /app
ENV NODE_ENV=production

# etask as `npm pack` made it: an image cannot follow a link to a folder outside of it.
COPY package*.json etask-*.tgz ./
RUN npm ci
COPY . .

# For an embedded store. It is the only folder that a worker writes to.
RUN mkdir /data && chown node /data
VOLUME /data
ENV ETASK_STORE=embedded:/data

# The version of your code, by which workers recognize a rolling deploy.
ARG RELEASE
ENV ETASK_RELEASE=$RELEASE

USER node
EXPOSE 9464
# A lease of 2 minutes bridges a failover of the store. A crashed worker's tasks wait that long.
CMD ["node_modules/.bin/etask", "worker", "--app", "tasks.ts", "--lease-ttl", "2m", "--http", "0.0.0.0:9464"]
