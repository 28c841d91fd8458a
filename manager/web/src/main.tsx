import "./styles/index.css";
import { render } from "preact";
import { followOverview } from "./api/overview";
import { loadSession } from "./api/session";
import { connectWhileLoggedIn } from "./api/socket";
import { App } from "./app/App";
import { followLinks } from "./app/router";

followLinks();
connectWhileLoggedIn();
followOverview();
void loadSession();
render(<App />, document.getElementById("app") as HTMLElement);
