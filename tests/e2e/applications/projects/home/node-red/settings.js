// Not in git, because it has a password. Without this file, Node-RED writes one that asks for none.
module.exports = {
    httpNodeAuth: {user: "ann", pass: "$2a$08$zZWtXTja0fB1pzD4sHCMyOCMYz2Z6dNbM6tl8sJogENOMcxWV9DN."},
};
