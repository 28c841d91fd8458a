/** The kit that all pages are built from. Its styles are in styles/. */
export * from "./buttons";
export * from "./code";
export * from "./DaysField";
export * from "./dialogs";
export * from "./fields";
export * from "./format";
export * from "./layout";
export * from "./links";
export * from "./loading";
export * from "./notices";
export * from "./SettingsLink";
export * from "./status";
export * from "./Table";
export * from "./time";
